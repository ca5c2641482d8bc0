//! Recognizes the names of secrets, such as `DB_PASSWORD` and `apiKey`. `max_tokens`, `token_ttl` and `sort_key` are not among them.

/// More characters may follow these words, as in `password_2`.
const STEMS: &[&str] = &[
    "password",
    "passwd",
    "passphrase",
    "secret",
    "credential",
    "密码",
    "密钥",
    "秘钥",
    "私钥",
    "口令",
    "令牌",
];

/// These words make a `key` or `tokens` after them a secret.
const KEY_KINDS: &[&str] = &[
    "api",
    "app",
    "access",
    "auth",
    "private",
    "sign",
    "signing",
    "encrypt",
    "encryption",
    "aes",
    "hmac",
    "jwt",
    "master",
    "license",
    "ssh",
    "tls",
    "session",
    "account",
];

const ENDINGS: &[&str] =
    &["token", "pwd", "authorization", "requirepass", "dbpass", "basicauth", "basic_auth", "basic-auth"];

/// These can follow a key or an ending, as in `TOKEN_PROD`. So can a digit.
const STAGES: &[&str] = &["prod", "production", "staging", "test", "dev", "live", "old", "new"];

/// These count only if no letter precedes them, unlike in `bypass`.
const WORDS: &[&str] = &["pass", "salt", "dsn", "sk", "pw", "pat"];

/// How many characters a name can have before and after one of these words.
const AFFIX_LEN_MAX: usize = 64;

/// Whether a part of a dotted name is the name of a secret.
pub fn has_secret_part(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let mut ends = name.match_indices(['.', '/', '[']).map(|(end, _)| end).chain([name.len()]);
    ends.any(|end| ends_with_secret(&name[..end]))
}

/// Whether the name is like `dbPass`.
pub fn has_secret_suffix(name: &str) -> bool {
    without(name, &["Pass", "Salt", "Dsn"]).any(ends_with_lowercase)
}

/// As much of a name as can form a secret's name with the names of inner items, such as `jwt` with `key`.
pub fn end(name: &str) -> &str {
    let last = name.rsplit(['.', '/', '[']).next().unwrap_or(name);
    last.char_indices().nth_back(AFFIX_LEN_MAX).map_or(last, |(start, _)| &last[start..])
}

/// Whether a text in lowercase ends with the name of a secret.
pub fn ends_with_secret(text: &str) -> bool {
    before_secret(text).next().is_some()
}

/// Whether all of a text in lowercase is the name of a secret, with no other punctuation than this.
pub fn is_secret(text: &str, punctuation: &str) -> bool {
    before_secret(text).any(|before| {
        before.len() <= AFFIX_LEN_MAX && before.chars().all(|one| is_word(one) || punctuation.contains(one))
    })
}

pub fn is_word(one: char) -> bool {
    one.is_ascii_alphanumeric() || one == '_'
}

/// What precedes each name of a secret that the text ends with.
fn before_secret(text: &str) -> impl Iterator<Item = &str> {
    let suffix = text.chars().rev().take(AFFIX_LEN_MAX).take_while(|one| is_word(*one) || *one == '-');
    let stems = (0..=suffix.count()).flat_map(move |len| without(&text[..text.len() - len], STEMS));
    let keys = without_variant(text)
        .flat_map(|text| without(text, &["key", "keys", "tokens"]))
        .flat_map(|rest| without(rest.strip_suffix(['_', '.', '-']).unwrap_or(rest), KEY_KINDS));
    let endings = without_variant(text).flat_map(|text| without(text, ENDINGS));
    let words = without(text, WORDS).filter(|before| !ends_with_lowercase(before));
    stems.chain(keys).chain(endings).chain(words)
}

/// The text as it is, and without a stage or a digit at its end.
fn without_variant(text: &str) -> impl Iterator<Item = &str> {
    let variants = without(text, STAGES).chain(text.strip_suffix(|one: char| one.is_ascii_digit()));
    variants.map(|rest| rest.strip_suffix(['_', '-']).unwrap_or(rest)).chain([text])
}

fn without<'a>(text: &'a str, endings: &'static [&str]) -> impl Iterator<Item = &'a str> {
    endings.iter().filter_map(move |ending| text.strip_suffix(ending))
}

fn ends_with_lowercase(text: &str) -> bool {
    text.ends_with(|one: char| one.is_ascii_lowercase())
}
