//! Names of VMs and volumes on the command line. `web{01..20}` and `web{a,b}` stand for several names, also where no shell expands
//! them, as in quotes.

use std::collections::BTreeSet;

use trilith_types::names::BadValue;

/// Maximum number of names that one argument stands for.
const MOST: usize = 1000;

/// Returns all names that the arguments stand for, each once.
pub(crate) fn expand<T>(given: &[String]) -> Result<Vec<T>, String>
where
    T: TryFrom<String, Error = BadValue> + Ord + Clone,
{
    let mut names = Vec::new();
    for word in given {
        for name in words(word)? {
            let parsed = T::try_from(name.clone());
            names.push(parsed.map_err(|error| format!("{name:?}: {error}"))?);
        }
    }
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(name.clone()));
    Ok(names)
}

fn words(text: &str) -> Result<Vec<String>, String> {
    let Some((before, rest)) = text.split_once('{') else { return Ok(vec![text.to_owned()]) };
    let Some((inside, after)) = rest.split_once('}') else {
        return Err(format!("{text}: there is no }} after the {{"));
    };
    let parts = match inside.split_once("..") {
        Some((first, last)) => numbers(first, last).ok_or_else(|| {
            format!(
                "{text}: write the first and the last number of at most {MOST}, such as {{01..20}}"
            )
        })?,
        None => inside.split(',').map(str::to_owned).collect(),
    };
    let ends = words(after)?;
    if parts.len() * ends.len() > MOST {
        return Err(format!("{text} stands for more than {MOST} names"));
    }
    let names =
        parts.iter().flat_map(|part| ends.iter().map(move |end| [before, part, end].concat()));
    Ok(names.collect())
}

/// Returns the numbers of a range. As in shells, a number with a leading zero sets the width of all.
fn numbers(first: &str, last: &str) -> Option<Vec<String>> {
    let number = |text: &str| {
        let is_plain = text.bytes().all(|byte| byte.is_ascii_digit());
        text.parse::<usize>().ok().filter(|_| is_plain)
    };
    let (one, other) = (number(first)?, number(last)?);
    let is_padded = [first, last].iter().any(|text| text.len() > 1 && text.starts_with('0'));
    let width = if is_padded { first.len().max(last.len()) } else { 0 };
    let range = one.min(other)..=one.max(other);
    (one.abs_diff(other) < MOST).then(|| range.map(|number| format!("{number:0width$}")).collect())
}

#[cfg(test)]
mod tests {
    use trilith_types::names::VmName;

    use super::*;

    fn expanded(given: &[&str]) -> Result<String, String> {
        let given: Vec<String> = given.iter().map(|word| (*word).to_owned()).collect();
        let names = expand(&given)?;
        Ok(names.iter().map(VmName::as_str).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn braces_stand_for_the_same_names_as_in_a_shell() {
        for (given, names) in [
            ("web1", "web1"),
            ("web{08..11}", "web08 web09 web10 web11"),
            ("web{9..11}", "web9 web10 web11"),
            ("web{a,b}", "weba webb"),
            ("r{1..2}n{1,3}", "r1n1 r1n3 r2n1 r2n3"),
            ("web{,-old}", "web web-old"),
        ] {
            assert_eq!(expanded(&[given]).as_deref(), Ok(names), "{given}");
        }
        assert_eq!(expanded(&["b", "a{1,1}", "b"]).as_deref(), Ok("b a1"), "each once");
    }

    #[test]
    fn wrong_names_are_refused_before_anything_happens() {
        for given in
            ["web{1..", "web{1..x}", "web{+1..2}", "web{1..9999}", "a{1..99}b{1..99}", "Web", ""]
        {
            assert!(expanded(&[given]).is_err(), "{given}");
        }
    }
}
