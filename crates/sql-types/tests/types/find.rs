use quorate_sql_types::text::find;
use quorate_sql_types::work::{PIECE_BYTES, within_steps};

#[test]
fn a_string_is_found_across_the_border_of_two_pieces() {
    for filler in ["a", "é", "€", "𝄞"] {
        let border = PIECE_BYTES / filler.len();
        for count in (border - 8..border + 3).chain([0, 2 * border]) {
            let before = filler.repeat(count);
            let text = format!("{before}x€𝄞{}x€𝄞", filler.repeat(9));
            assert_eq!(find(&text, "x€𝄞"), Some(before.len()), "{count} times {filler}");
        }
        assert_eq!(find(&filler.repeat(2 * border + 9), "x"), None);
    }
    assert_eq!([find("", ""), find("a", ""), find("", "a")], [Some(0), Some(0), None]);
}

#[test]
fn a_long_string_is_found_at_its_first_place() {
    for count in [PIECE_BYTES / 2 - 1, PIECE_BYTES / 2] {
        let wanted = "é".repeat(count) + "ü";
        assert_eq!(find(&wanted, &wanted), Some(0));
        assert_eq!(find(&format!("aéé{wanted}"), &wanted), Some(5));
        assert_eq!(find(&format!("a{wanted}{wanted}"), &wanted), Some(1));
        assert_eq!(find(&wanted[2..], &wanted), None);
        assert_eq!(find(&"é".repeat(count + 9), &wanted), None);
    }
}

#[test]
fn the_search_for_a_long_string_counts_its_steps() {
    let (text, wanted) = ("a".repeat(3 * PIECE_BYTES), "b".repeat(PIECE_BYTES + 1));
    assert_eq!(within_steps(&mut { PIECE_BYTES }, || find(&text, &wanted)), None);
}

/// For any odd base, a Thue-Morse sequence of `a` and `c` has the hash of as many `b`.
#[test]
fn equal_hashes_are_no_matches_and_take_linear_time() {
    let run = "b".repeat(PIECE_BYTES);
    let sequence = (0..1024_u32).map(|place| ['a', 'c'][place.count_ones() as usize % 2]);
    let wanted = String::from_iter(run.chars().chain(sequence));
    let text = [run.as_str(), &wanted].concat();
    assert_eq!(within_steps(&mut text.len(), || find(&text, &wanted)), Some(Some(run.len())));
    assert_eq!(find(&run.repeat(2), &wanted), None);
}
