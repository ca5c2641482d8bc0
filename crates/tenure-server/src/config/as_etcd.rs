//! Makes the server accept etcd's flag values when the program is started under the name `etcd`. Values that only etcd accepts become
//! the nearest valid ones. All other values stay as they are, and `settings.rs` checks them.
//!
//! | value | meaning |
//! |---|---|
//! | `0x40`, `0100`, `1_000` | hexadecimal, octal and decimal numbers |
//! | an empty value or 0 where etcd then uses its default, as in `--log-level=` | the default |
//! | a value beyond Tenure's range, or a negative duration | the nearest value in the range |
//! | `--bcrypt-cost` outside of 4 to 31, an unknown `--metrics`, an empty `--auth-token` | the default |
//! | `--grpc-keepalive-timeout=0` | no pings |
//! | a duration as the retention in the mode `revision` | one revision per nanosecond |
//! | `unix:` in `--listen-peer-urls`, and switches that etcd ignores, such as `-v` | no effect |
//! | unknown keys and duplicate settings in a file | Unknown keys have no effect, and the last duplicate counts. |

// Go's flags have the integers of YAML 1.1: `0x40`, `0100` and `1_000`.
use tenure_text::yaml::integer;
use tenure_text::{duration, list, paths};

use super::flags::{self, FLAGS, Flag, Kind, Support};
use super::parse::{Value, Values};

/// Working flags for which etcd has a wider range, and no special meaning for the other values.
const WIDER_IN_ETCD: [&str; 7] = [
    "auth-token-ttl",
    "grpc-keepalive-interval",
    "max-learners",
    "max-request-bytes",
    "max-txn-ops",
    "self-signed-cert-validity",
    "warning-apply-duration",
];

/// What replaces a value.
enum Translated {
    /// Another spelling.
    Same(String),
    /// The effect may differ from that in etcd, so there is a warning.
    Nearest(String),
}

use Translated::{Nearest, Same};

pub(super) fn translate(values: &mut Values) {
    let text = |name| values.get(place(name)).map_or("", |value| value.text.as_str());
    let counts_revisions = text("auto-compaction-mode").eq_ignore_ascii_case("revision");
    // etcd sends pings only if both settings are positive.
    if nanos(text("grpc-keepalive-timeout")).is_some_and(|nanos| nanos <= 0)
        && let Some(Value { origin, .. }) = values.take(place("grpc-keepalive-timeout"))
    {
        values.put(place("grpc-keepalive-interval"), Value { text: "0".to_owned(), origin });
    }
    for (place, flag) in FLAGS.iter().enumerate() {
        let Some(Value { text, origin }) = values.get(place).cloned() else { continue };
        let text = match special(flag, &text, counts_revisions).or_else(|| by_kind(flag, &text)) {
            None => continue,
            Some(Same(same)) => same,
            Some(Nearest(nearest)) => {
                values.warnings.push(format!("{origin} {text:?} is not supported; using {nearest:?}"));
                nearest
            }
        };
        values.put(place, Value { text, origin });
    }
}

fn place(name: &str) -> usize {
    flags::find(name).expect("it is in the table")
}

fn special(flag: &Flag, text: &str, counts_revisions: bool) -> Option<Translated> {
    let default = || Same(flag.default.to_owned());
    Some(match (flag.name, text) {
        ("log-format", "") => Same("json".to_owned()),
        (
            "auto-compaction-mode"
            | "auto-compaction-retention"
            | "initial-advertise-peer-urls"
            | "listen-client-urls"
            | "log-level"
            | "log-outputs"
            | "tls-min-version",
            "",
        ) => default(),
        ("log-level", _) if text.eq_ignore_ascii_case("warning") => Same("warn".to_owned()),
        ("log-outputs", _) => {
            Same(unique(paths(text).map(|path| path.trim_start_matches("file://").to_owned())))
        }
        ("metrics", _) if !text.eq_ignore_ascii_case("extensive") => default(),
        // etcd then issues no tokens.
        ("auth-token", "") => Nearest(flag.default.to_owned()),
        ("data-dir", _) if text.starts_with('~') => Nearest(format!("./{text}")),
        ("feature-gates", _) => Same(text.split('=').map(str::trim).collect::<Vec<_>>().join("=")),
        ("auth-token-ttl" | "max-concurrent-streams", _) if integer(text)? == 0 => default(),
        ("bcrypt-cost", _) if !(4..=31).contains(&integer(text)?) => Nearest(flag.default.to_owned()),
        ("warning-unary-request-duration" | "watch-progress-notify-interval", _) if nanos(text)? <= 0 => {
            default()
        }
        ("watch-progress-notify-interval", _) => at_least(flag, text)?,
        ("auto-compaction-retention", _) => match nanos(text)? {
            ..0 => Nearest("0".to_owned()),
            0 => default(),
            // etcd takes the nanoseconds for a number of revisions.
            nanos if counts_revisions => Nearest(nanos.to_string()),
            1..1_000_000_000 => Nearest("1s".to_owned()),
            _ => return None,
        },
        ("listen-peer-urls", _) if text.contains("unix") => {
            Nearest(unique(list(text).filter(|url| !url.starts_with("unix")).map(str::to_owned)))
        }
        _ => return None,
    })
}

fn by_kind(flag: &Flag, text: &str) -> Option<Translated> {
    let is_wider = matches!(flag.support, Support::Ignored(_)) || WIDER_IN_ETCD.contains(&flag.name);
    match flag.kind {
        Kind::Int(min, max) => {
            let number = integer(text)?;
            let nearest = if is_wider { number.clamp(min.into(), max.into()) } else { number };
            Some(if nearest == number { Same(number.to_string()) } else { Nearest(nearest.to_string()) })
        }
        Kind::Duration(_) if is_wider => at_least(flag, text),
        Kind::Choice(choices) if is_wider && !choices.contains(&text) => {
            Some(Nearest(flag.default.to_owned()))
        }
        Kind::Urls => Some(Same(unique(list(text).map(|url| match url.strip_prefix("unix:/") {
            Some(path) if !path.starts_with('/') => format!("unix:///{path}"),
            _ => url.to_owned(),
        })))),
        _ => None,
    }
}

/// The minimum of the flag, if the duration is below it.
fn at_least(flag: &Flag, text: &str) -> Option<Translated> {
    let Kind::Duration(min) = flag.kind else { return None };
    (nanos(text)? < nanos(min)?).then(|| Nearest(min.to_owned()))
}

/// Go's durations can be negative.
fn nanos(text: &str) -> Option<i128> {
    let (sign, length) = text.strip_prefix('-').map_or((1, text), |length| (-1, length));
    Some(sign * duration(length, None).ok()?.as_nanos().cast_signed())
}

fn unique(items: impl Iterator<Item = String>) -> String {
    let mut kept = Vec::new();
    for item in items {
        if !kept.contains(&item) {
            kept.push(item);
        }
    }
    kept.join(",")
}

#[cfg(test)]
mod tests {
    use crate::config::{Asked, Config, ConfigError};

    fn read(line: &str, env: &[(&str, &str)]) -> Result<(Config, Vec<String>), ConfigError> {
        let env = env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        match Config::read_as_etcd(line.split_whitespace().map(str::to_owned), env)? {
            Asked::Serve(config, warnings) => Ok((*config, warnings)),
            other => panic!("{line}: {other:?}"),
        }
    }

    fn config(line: &str) -> String {
        format!("{:?}", read(line, &[]).expect(line).0)
    }

    #[test]
    fn values_of_etcd_mean_the_nearest_ones_of_tenure() {
        for (theirs, ours, warns) in [
            ("--quota-backend-bytes=8_589_934_592", "--quota-backend-bytes=8589934592", false),
            (
                "--max-txn-ops=0x100 --heartbeat-interval=0100",
                "--max-txn-ops=256 --heartbeat-interval=64",
                false,
            ),
            ("--max-concurrent-streams=0 --auth-token-ttl=0 --metrics=none", "", false),
            ("--log-level= --log-format= --tls-min-version= --listen-client-urls=", "", false),
            ("--auto-compaction-retention= --initial-advertise-peer-urls=", "", false),
            ("--watch-progress-notify-interval=0 --warning-unary-request-duration=0s", "", false),
            ("--log-level=WARNING", "--log-level=warn", false),
            ("--log-outputs=file:///a,/a,stderr", "--log-outputs=/a,stderr", false),
            ("--grpc-keepalive-timeout=0", "--grpc-keepalive-interval=0", false),
            ("--listen-client-urls=unix:/a,unix:///a", "--listen-client-urls=unix:///a", false),
            ("--name=a/b", "--name=a/b --data-dir=a/b.etcd", false),
            ("--log-output=stdout", "--log-outputs=stdout", true),
            ("--grpc-keepalive-interval=-1s", "--grpc-keepalive-interval=0", true),
            ("--watch-progress-notify-interval=5ms", "--watch-progress-notify-interval=100ms", true),
            ("--max-request-bytes=104857600", "--max-request-bytes=33554432", true),
            ("--max-txn-ops=18446744073709551615", "--max-txn-ops=1000000", true),
            ("--bcrypt-cost=0 --auth-token= --max-learners=0", "", true),
            (
                "--snapshot-count=0 --compaction-batch-limit=-1 --raft-read-timeout=-1s --logger=capnslog",
                "",
                true,
            ),
            ("--auto-compaction-retention=-5m", "", true),
            ("--auto-compaction-retention=10ms", "--auto-compaction-retention=1s", true),
            (
                "--auto-compaction-mode=revision --auto-compaction-retention=5m",
                "--auto-compaction-mode=revision --auto-compaction-retention=300000000000",
                true,
            ),
            ("--data-dir=~/x", "--data-dir=./~/x", true),
            ("--listen-peer-urls=unix://localhost:2380", "--listen-peer-urls=", true),
            ("-v --force=true --peer-election-timeout=5", "", true),
        ] {
            assert_eq!(config(theirs), config(ours), "{theirs}");
            let warnings = read(theirs, &[]).expect(theirs).1;
            assert_eq!(!warnings.is_empty(), warns, "{theirs}: {warnings:?}");
        }
    }

    #[test]
    fn what_etcd_refuses_and_limits_of_our_own_flags_stay_errors() {
        for line in [
            "--heartbeat-interval=0",
            "--election-timeout=50001",
            "--max-txn-ops=many",
            "--log-level=loud",
            "--initial-cluster-state=",
            "--auto-compaction-retention=-1",
            "--runtimes=65",
            "--checkpoint-interval=1ms",
        ] {
            assert!(read(line, &[]).is_err(), "{line}");
        }
    }

    #[test]
    fn variables_and_files_are_translated_too() {
        let env = [("ETCD_MAX_TXN_OPS", "0x100"), ("ETCD_FEATURE_GATES", "LeaseCheckpoint = true")];
        assert_eq!(read("", &env).expect("etcd accepts it").0.max_txn_ops, 256);
        let file = tempfile::NamedTempFile::new().expect("a file");
        let with = |text: &str| {
            std::fs::write(&file, text).expect("a file");
            read(&format!("--config-file={}", file.path().display()), &[])
        };
        let (config, warnings) =
            with("name: a\nname: b\nunknown: 1\nbcrypt-cost: 0\n").expect("etcd accepts it");
        assert_eq!((config.name.as_str(), config.auth.bcrypt_cost, warnings.len()), ("b", 10, 3));
        assert!(with("client-transport-security:\n  allowed-cn: [a]\n").is_err());
    }
}
