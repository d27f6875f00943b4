//! Feeds damaged text to the parsers. The logic files in `tests/sql/logic/search` have the answers.

use quorate_fuzz::fuzz;
use quorate_sql_search::{
    Analyzer, HeadlineOptions, QuerySyntax, Ranking, Rewriter, Tokens, built_in, matches,
};
use quorate_sql_types::key::{self, Order};
use quorate_sql_types::search::TsQuery;
use quorate_sql_types::{Collation, FormatSettings, Type, Value, codec, text};

#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;

const DOCUMENTS: [&str; 3] = [
    "The cats' déjà-vu — l'été of 2 gebets, книгами -1.5e3 1.2.3",
    "ann@example.org http://example.org:80/a?b ~/x.y ../z",
    "<a b='c\\'d'>cats</a> <style>x</style> &#x26; <!-- hats --> in hats",
];

fn english(context: &FormatSettings) -> Analyzer<'_> {
    Analyzer::new(built_in::configuration_named("english").unwrap(), Collation::C, context).unwrap()
}

#[test]
fn fuzz_documents() {
    let (context, unicode) = (FormatSettings::default(), Collation::of_libc("C.UTF-8").unwrap());
    let whole = HeadlineOptions::parse("HighlightAll=on, StartSel='', StopSel=''").unwrap();
    let mut configurations = Vec::from_iter(built_in::configurations()).into_iter().cycle();
    fuzz(10, &DOCUMENTS, |bytes| {
        let Some(document) = text::from_utf8(bytes).ok().filter(|text| text.len() < 500) else {
            return false;
        };
        let analyzer = Analyzer::new(configurations.next().unwrap(), unicode, &context).unwrap();
        let query = analyzer.query(document, QuerySyntax::Phrase).unwrap();
        assert_eq!(
            matches(&analyzer.vector([document]).unwrap(), &query),
            query.root().is_some(),
            "{document}"
        );
        assert_eq!(analyzer.headline(document, &query, &whole).unwrap(), document);
        true
    });
}

#[test]
fn fuzz_queries() {
    let (context, ranking) = (FormatSettings::default(), Ranking::default());
    let analyzer = english(&context);
    let vector = analyzer.vector(DOCUMENTS).unwrap();
    fuzz(
        5,
        &["cats:*A <2> (the | !hats) & 'a b'", "cats <-> !(in & hats)", "\"cats in\" or -hats"],
        |bytes| {
            let Ok(written) = text::from_utf8(bytes) else { return false };
            let read = |syntax| analyzer.query(written, syntax);
            let Ok(query) = read(QuerySyntax::Operators).or_else(|_| read(QuerySyntax::Web)) else {
                return false;
            };
            assert_eq!(TsQuery::parse(&query.to_string()).unwrap().to_string(), query.to_string());
            assert!(
                ranking.by_frequency(&vector, &query) >= 0.0
                    && ranking.by_cover_density(&vector, &query) >= 0.0
            );
            assert_eq!(Rewriter::once(&query, &query, &TsQuery::default()).unwrap().root(), None);

            let (value, mut row, mut key) = (Value::from(query), Vec::new(), Vec::new());
            codec::encode(&value, &mut row);
            key::encode(&value, Order::DESC, &mut key);
            assert!(codec::decode(&mut &row[..]).unwrap().is_identical(&value), "{written}");
            assert_eq!(key::decode(&mut &key[..], Type::TSQUERY, Order::DESC).unwrap(), value);
            true
        },
    );
}

#[test]
fn fuzz_headline_options() {
    let (context, query) = (FormatSettings::default(), TsQuery::parse("cat & hat & h:*").unwrap());
    let samples = [
        "MaxWords=2 MinWords=1, \"StopSel\" = E'\\\\'",
        "HighlightAll=1,MaxWords=-1,MaxFragments=2",
    ];
    fuzz(5, &samples, |bytes| {
        let options = text::from_utf8(bytes).and_then(HeadlineOptions::parse);
        options
            .and_then(|options| english(&context).headline(DOCUMENTS[2], &query, &options))
            .is_ok()
    });
}

#[test]
fn the_locale_decides_what_a_letter_is() {
    let tokens = |locale| Vec::from_iter(Tokens::new("e\u{301}—é", locale).map(|token| token.text));
    assert_eq!(tokens(Collation::C), ["e\u{301}—é"]);
    assert_eq!(tokens(Collation::of_libc("C.UTF-8").unwrap()), ["e\u{301}", "—", "é"]);
}
