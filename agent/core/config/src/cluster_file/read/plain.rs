//! Whole numbers and truth values as people, spreadsheets and templates write them.

use crate::cluster_file::document::Kind;

/// The whole number that a value means, where `text` is its text in the file. Quotes and a final
/// `.0` make no difference. The error is the clear way to write a number that can mean two things.
pub(in crate::cluster_file) fn whole_number(
    kind: &Kind,
    text: &str,
) -> Result<i128, Option<String>> {
    match kind {
        Kind::Int(number) => return Ok(*number),
        Kind::Float(_) | Kind::Text(_) => {}
        Kind::Null | Kind::Bool(_) | Kind::List(_) | Kind::Map(_) => return Err(None),
    }
    let digits = text.strip_suffix(".0").unwrap_or(text);
    match digits.parse::<i128>() {
        Ok(_) if !is_digits(digits) => Err(None),
        // In YAML 1.1, 010 is the octal number 8.
        Ok(number) if digits.starts_with('0') && number > 9 => Err(Some(number.to_string())),
        Ok(number) => Ok(number),
        Err(_) => Err(without_groups(text)),
    }
}

/// The digits of a number in groups of three: 9000 for `9.000`, which many countries write for it.
fn without_groups(text: &str) -> Option<String> {
    let groups: Vec<&str> = text.split(['.', ',', '\'', '_', ' ']).collect();
    let (first, rest) = groups.split_first()?;
    let grouped = (1..=3).contains(&first.len()) && rest.iter().all(|group| group.len() == 3);
    let number = groups.concat();
    (grouped && !rest.is_empty() && is_digits(&number)).then_some(number)
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|c| c.is_ascii_digit())
}

/// The truth value that a value means. In YAML 1.1, `yes` and `on` are truth values as well.
pub(super) fn truth(kind: &Kind) -> Option<bool> {
    let text = match kind {
        Kind::Bool(value) => return Some(*value),
        Kind::Text(text) => text.to_ascii_lowercase(),
        Kind::Null | Kind::Int(_) | Kind::Float(_) | Kind::List(_) | Kind::Map(_) => return None,
    };
    match text.as_str() {
        "true" | "yes" | "on" => Some(true),
        "false" | "no" | "off" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_and_a_final_zero_do_not_change_a_whole_number() {
        let number = |text: &str| whole_number(&Kind::Text(text.to_owned()), text);
        for (text, value) in [("1500", 1500), ("9000.0", 9000), ("0", 0), ("01", 1), ("007", 7)] {
            assert_eq!(number(text), Ok(value), "{text}");
        }
        for (text, clear) in [
            ("9.000", Some("9000")),
            ("4,200,000,030", Some("4200000030")),
            ("010", Some("10")),
            ("1.5", None),
            ("-1", None),
            ("+1", None),
            ("1e3", None),
            ("ten", None),
            ("", None),
        ] {
            assert_eq!(number(text), Err(clear.map(str::to_owned)), "{text}");
        }
        assert_eq!(whole_number(&Kind::Float(9000.0), "9000.0"), Ok(9000));
        assert_eq!(whole_number(&Kind::Float(9.0), "9.000"), Err(Some("9000".to_owned())));
        assert_eq!(whole_number(&Kind::Null, ""), Err(None));
    }

    #[test]
    fn truth_values_of_both_yaml_versions_are_read() {
        let truth = |text: &str| truth(&Kind::Text(text.to_owned()));
        assert_eq!([truth("Yes"), truth("true"), truth("on")], [Some(true); 3]);
        assert_eq!([truth("no"), truth("FALSE"), truth("Off")], [Some(false); 3]);
        assert_eq!([truth("1"), truth("")], [None; 2]);
    }
}
