//! `unaccent`: removes accents, and spells other letters and signs in ASCII.
//!
//! Indexes store the results, so they must never change. Unicode keeps its decompositions stable.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

use quorate_sql_types::{Result, check_size, work};
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

/// Accents that stand by themselves, and enclosing marks.
const REMOVED: &[RangeInclusive<u32>] = &[0x300..=0x362, 0x20DD..=0x20E0, 0x20E2..=0x20E4];

/// These characters become their compatibility decompositions, without the marks. Other scripts
/// keep theirs: `й` is a letter of its own.
#[rustfmt::skip]
const DECOMPOSED: &[RangeInclusive<u32>] = &[
    0xAA..=0xAA, 0xB5..=0xB5, 0xBA..=0x1E1, 0x1E6..=0x1ED, 0x1F0..=0x1FB, 0x200..=0x2B0,
    0x2B2..=0x2B3, 0x2B7..=0x2B8, 0x2E1..=0x2E3, 0x386..=0x386, 0x388..=0x3D2, 0x3D5..=0x3F9,
    0x401..=0x401, 0x451..=0x451, 0x1D2C..=0x1D2C, 0x1D2E..=0x1D31, 0x1D33..=0x1D3C,
    0x1D3E..=0x1D43, 0x1D47..=0x1D49, 0x1D4D..=0x1D50, 0x1D52..=0x1D52, 0x1D56..=0x1D58,
    0x1D5B..=0x1D5B, 0x1D5D..=0x1D6A, 0x1D9C..=0x1D9C, 0x1DA0..=0x1DA0, 0x1DBB..=0x1DBB,
    0x1DBF..=0x1DBF, 0x1E00..=0x1E99, 0x1EA0..=0x1FBC, 0x1FBE..=0x1FBE, 0x1FC2..=0x1FCC,
    0x1FD0..=0x1FDB, 0x1FE0..=0x1FEC, 0x1FF2..=0x1FFC, 0x2024..=0x2026, 0x203C..=0x203C,
    0x2047..=0x2049, 0x2071..=0x2071, 0x207F..=0x207F, 0x2090..=0x2093, 0x2095..=0x209C,
    0x2100..=0x2106, 0x2109..=0x210E, 0x2110..=0x211D, 0x2121..=0x2121, 0x2124..=0x2134,
    0x2139..=0x213F, 0x2145..=0x217F, 0x2474..=0x24B5, 0x2A74..=0x2A76, 0x2C7C..=0x2C7D,
    0x3371..=0x3377, 0x337A..=0x337A, 0x3380..=0x3381, 0x3383..=0x338B, 0x338E..=0x3394,
    0x3399..=0x339A, 0x339C..=0x339E, 0x33A9..=0x33AD, 0x33B0..=0x33B1, 0x33B3..=0x33B5,
    0x33B7..=0x33BB, 0x33BD..=0x33BF, 0x33C2..=0x33DD, 0xA7F2..=0xA7F4, 0xFB00..=0xFB06,
    0xFE10..=0xFE16, 0xFE19..=0xFE19, 0xFE30..=0xFE30, 0xFE35..=0xFE38, 0xFE47..=0xFE48,
    0xFE50..=0xFE6B, 0xFF01..=0xFF5E, 0x107A5..=0x107A5, 0x1D400..=0x1D6A3, 0x1D6A8..=0x1D6B8,
    0x1D6BA..=0x1D6C0, 0x1D6C2..=0x1D6DA, 0x1D6E2..=0x1D6F2, 0x1D6F4..=0x1D6FA,
    0x1D6FC..=0x1D714, 0x1D71C..=0x1D72C, 0x1D72E..=0x1D734, 0x1D736..=0x1D74E,
    0x1D756..=0x1D766, 0x1D768..=0x1D76E, 0x1D770..=0x1D788, 0x1D790..=0x1D7A0,
    0x1D7A2..=0x1D7A8, 0x1D7AA..=0x1D7C2, 0x1F100..=0x1F129,
];

/// Each spelling, with the characters for which no decomposition gives it.
#[rustfmt::skip]
const SPELLINGS: &[(&str, &str)] = &[
    ("A", "Ⱥᴀ"), ("a", "ᶏẚⱥ"), ("A/m", "㏟"), ("AA", "Ꜳ"), ("aa", "ꜳ"), ("AE", "Æᴁ"), ("ae", "æ"),
    ("AO", "Ꜵ"), ("ao", "ꜵ"), ("AU", "Ꜷ"), ("au", "ꜷ"), ("AV", "ꜸꜺ"), ("av", "ꜹꜻ"), ("AY", "Ꜽ"),
    ("ay", "ꜽ"), ("B", "ƁƂɃʙᴃ"), ("b", "ƀƃɓᵬᶀ"), ("C", "ƇȻᴄꞒ"), ("c", "ƈȼɕꞓ"), ("C/kg", "㏆"),
    ("CE", "₠"), ("Cr", "₢"), ("D", "ÐĐƉƊƋᴅᴆꝹ"), ("d", "ðđƌȡɖɗᵭᶁᶑꝱꝺ"), ("db", "ȸ"), ("dz", "ʣʥ"),
    ("E", "ƐɆᴇ"), ("e", "ɇɛᶒᶓⱸ"), ("F", "ƑꜰꝻ"), ("f", "ƒᵮᶂꝼ"), ("Fr.", "₣"), ("G", "ƓǤɢʛꞠ"),
    ("g", "ǥɠɡᶃꞡ"), ("H", "ĦʜⱧꞪ"), ("h", "ħɦɧⱨ"), ("hv", "ƕ"), ("I", "ƖƗɪᵻ"), ("i", "ıɨᶖ"),
    ("J", "Ɉᴊ"), ("j", "ȷɉɟʝ"), ("K", "ƘᴋⱩꝀꝂꝄꞢ"), ("k", "ƙᶄⱪꝁꝃꝅꞣ"), ("L", "ĿŁȽʟᴌⱠⱢꝆꝈ"),
    ("l", "ŀłƚȴɫɬɭᶅⱡꝇꝉꝲ"), ("L.", "₤"), ("LL", "Ỻ"), ("ll", "ỻ"), ("ls", "ʪ"), ("lz", "ʫ"),
    ("M", "ᴍⱮ"), ("m", "ɱᵯᶆꝳ"), ("m/s", "㎧"), ("N", "ŊƝɴꞐꞤ"), ("n", "ŋƞȵɲɳᵰᶇꝴꞑꞥ"), ("O", "ØᴏꝊꝌ"),
    ("o", "øⱺꝋꝍ"), ("OE", "Œɶ"), ("oe", "œ"), ("OI", "Ƣ"), ("oi", "ƣ"), ("OO", "Ꝏ"), ("oo", "ꝏ"),
    ("P", "Ƥᴘ℘ⱣꝐꝒꝔ"), ("p", "ƥᵱᵽᶈꝑꝓꝕ"), ("pH", "㏗"), ("Pts", "₧"), ("Q", "ꝖꝘ"), ("q", "ĸʠꝗꝙ"),
    ("qp", "ȹ"), ("R", "ɌʀⱤꝶꞦ"), ("r", "ɍɼɽɾᵲᵳᶉꝵꞧ"), ("rad/s", "㎮"), ("Rs", "₹"), ("Rx", "℞"),
    ("S", "ⱾꜱꞨ"), ("s", "ȿʂᵴᶊẜẝꞩ"), ("SS", "ẞ"), ("ss", "ß"), ("T", "ŦƬƮȾᴛꞆ"),
    ("t", "ŧƫƭȶʈᵵⱦꝷꞇ"), ("TH", "ÞꝤꝦ"), ("th", "þᵺꝥꝧ"), ("TL", "₺"), ("ts", "ʦ"), ("U", "Ʉᴜᵾ"),
    ("u", "ʉᶙ"), ("ue", "ᵫ"), ("V", "ƲᴠỼꝞ"), ("v", "ʋᶌỽⱱⱴꝟ"), ("V/m", "㏞"), ("VY", "Ꝡ"),
    ("vy", "ꝡ"), ("W", "ᴡⱲ"), ("w", "ⱳ"), ("x", "ᶍ"), ("Y", "ƳɎʏỾ"), ("y", "ƴɏỿ"),
    ("Z", "ƵȤᴢⱫⱿ"), ("z", "ƶȥɀʐʑᵶᶎⱬ"), (" 0/3", "↉"), (" 1/", "⅟"), (" 1/10", "⅒"),
    (" 1/2", "½"), (" 1/3", "⅓"), (" 1/4", "¼"), (" 1/5", "⅕"), (" 1/6", "⅙"), (" 1/7", "⅐"),
    (" 1/8", "⅛"), (" 1/9", "⅑"), (" 2/3", "⅔"), (" 2/5", "⅖"), (" 3/4", "¾"), (" 3/5", "⅗"),
    (" 3/8", "⅜"), (" 4/5", "⅘"), (" 5/6", "⅚"), (" 5/8", "⅝"), (" 7/8", "⅞"), ("!", "¡"),
    ("\"", "ʺ“”‟″〝〞"), ("'", "ʹʻʼʽˈ‘’‛′"), ("'n", "ŉ"), ("((", "⦅｟"), ("(C)", "©"), ("(P)", "℗"),
    ("(R)", "®"), ("))", "⦆｠"), ("*", "×⁎"), ("+", "˖"), ("+/-", "±"), (",", "‚、︑﹑､"),
    (",,", "„"), ("-", "\u{AD}˗‐‑‒–—―−︱︲﹘"), ("->", "￫"), (".", "。︒｡"), ("/", "÷⁄∕"), ("0", "〇"),
    (":", "ː"), ("<", "˂‹〈︿"), ("<-", "￩"), ("<<", "«≪《︽"), (">", "˃›〉﹀"), (">>", "»≫》︾"),
    ("?", "¿"), ("[", "⁅〔〘〚︹﹝"), ("\\", "∖"), ("]", "⁆〕〙〛︺﹞"), ("^", "˄ˆ"), ("`", "ˋ"),
    ("|", "∣"), ("||", "‖∥"), ("~", "˜"),
];

static REPLACEMENTS: LazyLock<BTreeMap<char, String>> = LazyLock::new(|| {
    let characters = |ranges: &'static [RangeInclusive<u32>]| {
        ranges.iter().cloned().flatten().filter_map(char::from_u32)
    };
    let base =
        |character: char| character.nfkd().filter(|part| !is_combining_mark(*part)).collect();
    let mut table = BTreeMap::new();
    table.extend(characters(DECOMPOSED).map(|character| (character, base(character))));
    table.extend(characters(REMOVED).map(|character| (character, String::new())));
    for (spelling, spelled) in SPELLINGS {
        table.extend(spelled.chars().map(|character| (character, String::from(*spelling))));
    }
    table
});

/// # Errors
/// 54000 if the result is too large.
pub fn unaccent(text: &str) -> Result<String> {
    let mut plain = String::with_capacity(text.len());
    for character in work::stepping(text.chars()) {
        match if character.is_ascii() { None } else { REPLACEMENTS.get(&character) } {
            Some(replacement) => plain.push_str(replacement),
            None => plain.push(character),
        }
        check_size(plain.len())?;
    }
    Ok(plain)
}
