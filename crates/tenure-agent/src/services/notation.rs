//! Reads a check as people write it in flags and files, such as `http=/health,every=5s`.

use std::{str::FromStr, time::Duration};

use super::check::{Check, CheckError, Schedule};

const KINDS: &str = "use http=/PATH, tcp, grpc or command=TEXT";
const OPTIONS: &str = "the options are every, timeout, fail, pass and drop_after";
const NAMES: [&str; 8] = ["every", "interval", "timeout", "fail", "fall", "pass", "rise", "drop_after"];

impl FromStr for Check {
    type Err = String;

    fn from_str(text: &str) -> Result<Check, String> {
        parse(text)
    }
}

fn parse(text: &str) -> Result<Check, String> {
    let text = text.trim();
    let end = text.find(|one: char| !one.is_ascii_alphabetic()).unwrap_or(text.len());
    let (kind, rest) = text.split_at(end);
    let is_url = rest.starts_with("://");
    // `http=/health`, and also `http:/health` and `http /health`.
    let target = if is_url { text } else { rest.strip_prefix(['=', ':', ' ']).unwrap_or(rest) };
    let kind = kind.to_ascii_lowercase();
    let is_command = ["command", "cmd", "exec", "script"].contains(&kind.as_str());
    let is_http = ["http", "https"].contains(&kind.as_str());
    let (target, options) = match target {
        _ if is_command => after_command(target),
        _ if is_http && target.contains('/') => split(target, end_of_url(target)),
        _ => split(target, target.find(',')),
    };
    let invalid = |error: CheckError| match error {
        CheckError::Target { why, .. } => why.to_owned(),
        other => other.to_string(),
    };
    let mut check = match kind.as_str() {
        _ if is_command && target.is_empty() => return Err("the command is missing: command=TEXT".into()),
        _ if is_command => Check::command(target),
        "https" => Check::https(target).map_err(invalid)?,
        "http" => Check::http(target).map_err(invalid)?,
        "tcp" => Check::tcp(target).map_err(invalid)?,
        "grpc" => Check::grpc(target).map_err(invalid)?,
        "report" | "reports" | "ttl" => {
            return Err(format!(
                "only Rust programs can report their own health, and others through `tenure agent`; {KINDS}"
            ));
        }
        _ => return Err(format!("unknown check; {KINDS}")),
    };
    let hint = if is_http { "; if this is a part of the URL, end the URL with #" } else { "" };
    options
        .iter()
        .try_for_each(|(name, value)| set(&mut check.schedule, name, value))
        .map_err(|why| why + hint)?;
    Ok(check)
}

/// The target before this comma, and the options after it.
fn split(text: &str, comma: Option<usize>) -> (&str, Vec<(&str, &str)>) {
    let (target, options) = text.split_at(comma.unwrap_or(text.len()));
    let options = options.split(',').skip(1).map(str::trim);
    (target.trim(), options.map(|part| part.split_once('=').unwrap_or((part, ""))).collect())
}

/// A URL may contain commas, so it ends before the first option. A name with one typo counts too, unless it is in the query.
fn end_of_url(text: &str) -> Option<usize> {
    // No option contains these characters.
    let start = text.rfind(['/', '?', '&', '@', '#']).unwrap_or(0);
    let typos_max = usize::from(!text.contains('?') || text.contains('#'));
    let is_option = |name| NAMES.iter().any(|known| strsim::osa_distance(known, &normal(name)) <= typos_max);
    let mut commas = text[start..].match_indices(',').map(|(at, _)| start + at);
    commas.find(|comma| text[comma + 1..].split_once('=').is_some_and(|(name, _)| is_option(name)))
}

fn normal(name: &str) -> String {
    name.trim().to_ascii_lowercase().replace('-', "_")
}

/// A command may contain commas, so its options are those at the end that look like options.
fn after_command(mut text: &str) -> (&str, Vec<(&str, &str)>) {
    let mut options = Vec::new();
    while let Some((rest, last)) = text.rsplit_once(',')
        && let Some((name, value)) = last.trim().split_once('=')
        && name.bytes().all(|byte| byte.is_ascii_alphabetic() || b"_-".contains(&byte))
        && !name.starts_with('-')
    {
        options.push((name, value));
        text = rest;
    }
    (text.trim(), options)
}

fn set(schedule: &mut Schedule, name: &str, value: &str) -> Result<(), String> {
    let time = || -> Result<Duration, String> {
        match tenure_text::duration(value, Some("s")) {
            Ok(Duration::ZERO) => Err(format!("{name}={value}: must be more than 0")),
            time => time.map_err(|why| format!("{name}={value}: {why}")),
        }
    };
    let count = || match value.parse() {
        Ok(count @ 1..) => Ok(count),
        _ => Err(format!("{name}={value}: must be a whole number above 0")),
    };
    match normal(name).as_str() {
        "every" | "interval" => schedule.every = time()?,
        "timeout" => schedule.timeout = time()?,
        "fail" | "fall" => schedule.fail = count()?,
        "pass" | "rise" => schedule.pass = count()?,
        "drop_after" => schedule.drop_after = Some(time()?),
        _ => return Err(format!("unknown option {name:?}; {OPTIONS}")),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::services::check::{Action, Check, Schedule};

    fn parts(check: Check) -> (Action, Schedule) {
        (check.action, check.schedule)
    }

    fn parse(text: &str) -> Result<(Action, Schedule), String> {
        text.parse().map(parts)
    }

    #[test]
    fn checks_are_read_in_all_common_spellings() {
        let health = Check::http("/health").expect("valid");
        for text in ["http=/health", "HTTP=/health", "http:/health", "http /health", " http=/health "] {
            assert_eq!(parse(text), Ok(parts(health.clone())), "{text}");
        }
        let local = Check::http("http://localhost:80/a").expect("valid");
        for text in ["http://localhost:80/a", "http=http://localhost:80/a", "http=localhost:80/a"] {
            assert_eq!(parse(text), Ok(parts(local.clone())), "{text}");
        }
        let tcp = Check::tcp(":5432").expect("valid");
        for text in ["tcp=:5432", "tcp=5432", "tcp:5432"] {
            assert_eq!(parse(text), Ok(parts(tcp.clone())), "{text}");
        }
        assert_eq!(parse("tcp"), Ok(parts(Check::tcp("").expect("valid"))));
        assert_eq!(parse("grpc=a.B"), Ok(parts(Check::grpc("a.B").expect("valid"))));

        let second = Duration::from_secs(1);
        let all = "http=/health, every=2s,timeout=1s,fail=4,pass=5,drop-after=1m";
        let expected = health.every(2 * second).timeout(second).fail(4).pass(5).drop_after(60 * second);
        assert_eq!(parse(all), Ok(parts(expected)));
        assert_eq!(parse("tcp,interval=2").expect("valid").1.every, 2 * second);
    }

    #[test]
    fn a_url_may_contain_commas() {
        for url in
            ["/a,b", "/a,b=1", "/?a=1,all=2,", "https://me:a,pass=1@[::1]/", "/?a,timeout=5#", "/?a,fail=1&b"]
        {
            let check = Check::http(url).expect(url);
            assert_eq!(parse(&format!("http={url}")), Ok(parts(check.clone())));
            assert_eq!(parse(&format!("http={url},fail=7")), Ok(parts(check.fail(7))));
        }
        assert_eq!(parse("https=:8443/a"), parse("https://:8443/a"));
    }

    #[test]
    fn a_command_may_contain_commas() {
        for (text, command, every) in [
            ("command=./a --only=b,c,every=3s", "./a --only=b,c", 3),
            ("cmd=echo a,b", "echo a,b", 10),
            ("exec=sh -c 'a=1,--b=2'", "sh -c 'a=1,--b=2'", 10),
        ] {
            let (action, schedule) = parse(text).expect(text);
            assert_eq!(
                (action, schedule.every.as_secs()),
                (Action::Command(command.into()), every),
                "{text}"
            );
        }
    }

    #[test]
    fn what_is_wrong_is_named() {
        for (text, why) in [
            ("", "unknown check; use http=/PATH"),
            ("ping=localhost", "unknown check; use http=/PATH"),
            ("/health", "unknown check; use http=/PATH"),
            ("ttl=10s", "only Rust programs can report their own health"),
            ("http=health", "write a path with a slash, such as /health"),
            ("http=/a,evry=5s", "unknown option \"evry\""),
            ("http=/a?b,every=5s,c=1", "end the URL with #"),
            ("tcp=:http", "the port must be a number"),
            ("command=", "the command is missing"),
            ("tcp,evry=5s", "unknown option \"evry\"; the options are every,"),
            ("tcp,5s", "unknown option \"5s\""),
            ("command=./a,evry=5s", "unknown option \"evry\""),
            ("tcp,every=0s", "every=0s: must be more than 0"),
            ("tcp,every=fast", "every=fast: use 250ms"),
            ("tcp,fail=0", "fail=0: must be a whole number above 0"),
        ] {
            let error = parse(text).expect_err(text);
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
