//! Filters on one row of `health/service`. compat/programs/test_catalog_reads.py compares filters with Consul.

use serde_json::json;

use super::*;

fn parse(text: &str) -> Result<Filter, String> {
    Filter::parse(text, &shape::ENTRY)
}

fn assert_refused(text: &str, why: &str) {
    let error = parse(text).err().expect(text);
    assert!(error.contains(why), "{text}: {error}");
}

#[test]
fn conditions_follow_the_type_of_their_selector() {
    let row = json!({
        "Node": {"Node": "né\t", "Meta": {"rack-id": "1.5"}},
        "Service": {"ID": "web-1", "Port": 80, "Tags": ["blue", "a.b"], "Meta": {}},
        "Checks": [{"Status": "passing"}, {"Status": "critical"}],
    });
    for (text, expected) in [
        (r#"Service.Port==80 and Service["Port"] == "80" and Service.Port != -1"#, true),
        ("Node.Meta[ `rack-id` ] == 1.5 and `rack-id` in Node.Meta", true),
        (r#"Node.Node == "\156\u00e9\t" and Node.Node == "n\xc3\xa9\U00000009""#, true),
        ("a.b in Service.Tags and Service.Tags contains blue and eb in Service.ID", true),
        ("blu in Service.Tags or BLUE in Service.Tags or Service.Tags not contains blue", false),
        ("Service.Meta is empty and Checks is not empty and Service.TaggedAddresses is empty", true),
        ("Service.Kind == `` and Service.Connect.Native == false", true),
        ("Service.Meta.missing == `` or `` in Service.Meta.missing", false),
        ("Service.Meta.missing != `` and a not in Service.Meta.missing", true),
        ("Service.Meta.missing matches a and Service.Meta.missing not matches a", true),
        ("Checks.Status == passing and Checks.Status != passing", true),
        ("not Checks.Status == passing", false),
        ("Service.Port == 80 or Service.Port == 1 and Service.Port == 2", true),
        ("(Service.Port == 80 or Service.Port == 1) and Service.Port == 2", false),
        ("not Service.Port == 80 or not not Service.Port == 80", true),
        (r"Service.ID matches `(?i)^WEB\b-\d+$` and Node.Node matches `é`", true),
        ("Service.ID not matches eb", false),
    ] {
        assert_eq!(parse(text).expect(text).accepts(&row), expected, "{text}");
    }
}

/// The expected results are those of Go's package `regexp`.
#[test]
fn regular_expressions_have_the_syntax_of_go() {
    for (pattern, matching, other) in [
        (r"^[\w-.]+$", "web-1.a", "wéb"),
        (r"^\Qa.b\E+\Q(", "a.bb(", "axb("),
        ("^/users/{id}$", "/users/{id}", "/users/"),
        ("^a{,2}b{01}c{ 1}$", "a{,2}b{01}c{ 1}", "abc"),
        ("^a{2}b{1,}?c{0,1}$", "aabb", "aabcc"),
        ("^Z.r[^x]ch$", "Zürïch", "Z\nrich"),
        ("(?i)^Z[uü]RICH$", "zÜrich", "zorich"),
        (r"(?i)^\W$", "é", "\u{212a}"),
        (r"^\<2\>\_\ $", "<2>_ ", "2_ "),
        (r"^\101\x42\x{e9}\0\v$", "ABé\0\x0b", "AB"),
        (r"^\s\D\S$", "\x0céé", "\x0béé"),
        (r"^\pL\p{Greek}\PN\p{^Lu}[\p{Nd}]$", "éλ-a٣", "éλ-A٣"),
        ("^[][a&&b~~]+$", "][&~a", "c"),
        ("^[+--][a-]$", ",-", "a-"),
        ("^[[:alpha:][:digit:]][[:^space:]]$", "1é", "é1"),
        (r"\bé|a\b", "aé", " é"),
        (r"\B", "é", "aéa"),
        ("^(?P<1>a)(?<1>b)(?)$", "ab", "a"),
        ("^(a(?i)b|c)d$", "Cd", "CD"),
        ("(?ms)^a.b$(?-m:$)", "\na\nb", "a\nb\n"),
        (r"\Aa|b\z", "cb", "ba"),
    ] {
        let filter = parse(&format!("Node.Node matches `{pattern}`")).expect(pattern);
        let accepts = |text| filter.accepts(&json!({"Node": {"Node": text}}));
        assert_eq!([accepts(matching), accepts(other)], [true, false], "{pattern}");
    }
    for pattern in
        r"a) [a [] [b-a] [a-\d] [[:a:]] * a** a{1001} a{2,1} \ \1 \e \xg \p{a} \p{L (?x) (?i-) (?=a) (?P<>a)"
            .split(' ')
    {
        assert_refused(&format!("Node.Node matches `{pattern}`"), "invalid regular expression");
    }
}

#[test]
fn errors_name_the_mistake() {
    for (text, why) in [
        (" ", "expected a selector or a value at the end"),
        ("service.Port == 1", "use one of the fields Node, Service, Checks"),
        ("Service.Port.x == 1", r#"there is no field "x""#),
        ("Service.Port == http", "not a whole number"),
        ("Service.EnableTagOverride == yes", "neither true nor false"),
        ("Service.Tags == a", "use `in`"),
        ("Service.ID is empty", "use =="),
        ("80 == Service.Port", "expected a selector"),
        ("Service.Port > 1", r#"unexpected ">""#),
        ("Service.ID == web-1", r#"unexpected "-1""#),
        ("Service.Address == 10.0.0.1", "unexpected"),
        ("Service.ID == é", "unexpected"),
        ("Service.ID == `a", "not closed"),
        ("Service[`ID` == a", "not closed"),
        (r#"Service.ID == "\é""#, "invalid escape"),
        ("(Service.ID == a", "expected `)`"),
        ("Service.ID == a AND Service.ID == b", r#"but found "AND""#),
        ("Service.ID matches `(`", "unclosed group"),
    ] {
        assert_refused(text, why);
    }
}

#[test]
fn length_depth_and_patterns_are_limited() {
    let long = |len| format!("{:len$}", "Checks is empty");
    let deep = |depth| format!("{}Checks is empty{}", "(".repeat(depth), ")".repeat(depth));
    let patterns = |count| vec!["Node.ID matches a"; count].join(" or ");
    for text in [long(BYTES_MAX), deep(DEPTH_MAX), patterns(PATTERN_COUNT_MAX)] {
        assert!(parse(&text).is_ok());
    }
    assert_refused(&long(BYTES_MAX + 1), "longer than 8192 bytes");
    assert_refused(&deep(DEPTH_MAX + 1), "32 levels");
    assert_refused(&"not ".repeat(2000), "32 levels");
    assert_refused(&patterns(PATTERN_COUNT_MAX + 1), "16 regular expressions");
    assert!(parse(r"Node.ID matches `^.{1,1000}\pL+$`").is_ok());
    assert_refused(&["Node.ID matches `.{1,1000}`"; 4].join(" or "), "limit");
    assert_refused(&format!("Node.ID matches `(?i)[{}]`", r"\pL".repeat(2000)), "limit");
    assert_refused("Node.ID matches `((a{999}){999}){999}`", "limit");
    assert_refused(&format!("Node.ID matches `{}a{}`", "(".repeat(4000), ")".repeat(4000)), "nested");
}

#[test]
fn a_filter_knows_whether_it_reads_details() {
    for text in ["Node.Meta is empty", "Node.ID == a or not Service.Meta.a == b", "a in Checks.Output"] {
        assert!(parse(text).unwrap().reads_details(), "{text}");
    }
    assert!(!parse("Node.TaggedAddresses.Meta == Output").unwrap().reads_details());
}
