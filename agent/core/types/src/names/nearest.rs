//! The valid name that is most like an invalid one, for the advice in a message.

/// The longest name, in characters.
const LONGEST: usize = 63;

/// Letters with accents, and the plain letters for them.
const PLAIN: [(&str, &str); 12] = [
    ("äæ", "ae"),
    ("öøœ", "oe"),
    ("ü", "ue"),
    ("ß", "ss"),
    ("àáâãå", "a"),
    ("ç", "c"),
    ("èéêë", "e"),
    ("ìíîï", "i"),
    ("ñ", "n"),
    ("òóôõ", "o"),
    ("ùúû", "u"),
    ("ýÿ", "y"),
];

/// The DNS label that is most like a text: `pve-01` for `PVE_01`, and `hv1` for `hv1.example.net`.
/// `None`: the text has no letters or digits.
pub(super) fn label(text: &str) -> Option<String> {
    let (first, rest) = text.split_once('.').unwrap_or((text, ""));
    let last = rest.rsplit('.').next().unwrap_or_default();
    // `hv.1` is not a host name with its domain: no top-level domain is a number.
    let has_domain = last.len() > 1 && last.chars().all(|c| c.is_ascii_alphabetic());
    word(if has_domain { first } else { text }, "")
}

/// The domain that is most like a text.
pub(super) fn domain(text: &str) -> Option<String> {
    let labels: Option<Vec<String>> = text.split('.').map(|label| word(label, "")).collect();
    labels.map(|labels| labels.join("."))
}

/// The word in lower case that is most like a text. It has letters, digits, `-` and the characters
/// in `others`.
pub(super) fn word(text: &str, others: &str) -> Option<String> {
    let mut word = String::new();
    for c in text.chars().flat_map(char::to_lowercase) {
        match PLAIN.iter().find(|(accented, _)| accented.contains(c)) {
            Some((_, plain)) => word.push_str(plain),
            None if c.is_ascii_alphanumeric() || others.contains(c) => word.push(c),
            None if word.ends_with('-') => {}
            None => word.push('-'),
        }
    }
    word.truncate(LONGEST); // all characters are ASCII
    let word = word.trim_matches('-');
    (!word.is_empty()).then(|| word.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_label_of_a_text_is_a_valid_one() {
        for (text, nearest) in [
            ("PVE-01", "pve-01"),
            ("Node_C", "node-c"),
            ("My  Lab!", "my-lab"),
            ("hv1.example.net", "hv1"),
            ("hv.1", "hv-1"),
            ("Küche", "kueche"),
            ("-a-", "a"),
        ] {
            assert_eq!(label(text).as_deref(), Some(nearest), "{text}");
        }
        assert_eq!(label("_"), None);
        assert_eq!(label(&"a".repeat(70)).map(|name| name.len()), Some(63));
        assert_eq!(domain("Lab_1.Example.net").as_deref(), Some("lab-1.example.net"));
        assert_eq!(domain("a..b"), None);
        assert_eq!(word("Rack 1", "-_.").as_deref(), Some("rack-1"));
    }
}
