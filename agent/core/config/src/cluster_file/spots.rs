//! The positions of all values in the cluster file: line, column and YAML path. They come from a second parser, because
//! `serde_yaml`, which reads the values, does not keep positions.

mod builder; // parser events -> positions

use std::borrow::Cow;
use std::collections::HashSet;

use super::problem::Position;

/// A reference to a value's position: an index into [`Spots`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Spot(u32);

impl Spot {
    /// The whole file.
    pub(super) const ROOT: Self = Self(0);

    /// The index as a number, in which form it passes through serde.
    pub(super) fn number(self) -> u32 {
        self.0
    }

    /// Makes a spot from the result of [`Spot::number`].
    pub(super) fn from_number(number: u32) -> Self {
        Self(number)
    }
}

/// The step from the parent to a value.
#[derive(Debug, Clone)]
enum Step {
    Root,
    Key(String, Position),
    Item(usize),
}

#[derive(Debug, Clone)]
struct Place {
    parent: Spot,
    step: Step,
    position: Position,
    /// The text of a scalar; `None` for lists and maps.
    scalar: Option<String>,
    children: Vec<Spot>,
    secret: bool,
}

/// The positions of all values.
#[derive(Debug)]
pub(super) struct Spots {
    places: Vec<Place>,
    /// Lines that contain a secret and must not be displayed.
    secret_lines: HashSet<usize>,
}

/// Why a text is not a single YAML document.
#[derive(Debug)]
pub(super) struct Refusal {
    pub(super) position: Position,
    pub(super) reason: Reason,
    pub(super) help: Option<&'static str>,
}

/// The reason of a [`Refusal`].
#[derive(Debug, thiserror::Error)]
pub(super) enum Reason {
    /// A YAML parser has failed, with this message.
    #[error("this is not YAML: {0}")]
    Syntax(String),
    /// The text breaks a rule for cluster files.
    #[error("{0}")]
    Rule(String),
}

impl Spots {
    /// The positions of an empty file: only the root.
    pub(super) fn empty() -> Self {
        let start = Position { line: 1, column: 1, length: 0 };
        let root = Place::new(Spot::ROOT, Step::Root, start, None);
        Self { places: vec![root], secret_lines: HashSet::new() }
    }

    /// Reads the positions of all values in `text`.
    pub(super) fn locate(text: &str) -> Result<Self, Refusal> {
        let places = builder::places(text)?;
        let secret_lines = HashSet::new();
        Ok(if places.is_empty() { Self::empty() } else { Self { places, secret_lines } })
    }

    fn place(&self, spot: Spot) -> Option<&Place> {
        self.places.get(spot.0 as usize)
    }

    /// The values in a list or a map, in the order of the file.
    pub(super) fn children(&self, spot: Spot) -> &[Spot] {
        self.place(spot).map_or(&[], |place| &place.children)
    }

    /// The text of a scalar.
    pub(super) fn scalar(&self, spot: Spot) -> Option<&str> {
        self.place(spot).and_then(|place| place.scalar.as_deref())
    }

    /// The key of the value in its map.
    pub(super) fn key(&self, spot: Spot) -> Option<&str> {
        match &self.place(spot)?.step {
            Step::Key(key, _) => Some(key),
            Step::Root | Step::Item(_) => None,
        }
    }

    /// The position to display for this value. A list or a map is marked at its key, if it has one.
    pub(super) fn position(&self, spot: Spot) -> Position {
        match self.place(spot) {
            Some(Place { step: Step::Key(_, key), scalar: None, .. }) => *key,
            Some(Place { step: Step::Key(_, key), position, .. }) if position.length == 0 => *key,
            Some(place) => place.position,
            None => Position { line: 1, column: 1, length: 0 },
        }
    }

    /// The position of the value's key.
    pub(super) fn key_position(&self, spot: Spot) -> Position {
        match self.place(spot) {
            Some(Place { step: Step::Key(_, key), .. }) => *key,
            _ => self.position(spot),
        }
    }

    /// The line of the value, for texts such as "first given in line 7".
    pub(super) fn line(&self, spot: Spot) -> usize {
        self.key_position(spot).line
    }

    /// The YAML path.
    pub(super) fn path(&self, spot: Spot) -> String {
        let mut steps = Vec::new();
        let mut current = spot;
        while let Some(place) = self.place(current) {
            match &place.step {
                Step::Root => break,
                Step::Key(key, _) => steps.push(format!(".{}", plain_key(key))),
                Step::Item(index) => steps.push(format!("[{index}]")),
            }
            current = place.parent;
        }
        steps.reverse();
        steps.concat().trim_start_matches('.').to_owned()
    }

    /// Whether a value is `ancestor` itself or inside of it.
    pub(super) fn is_below(&self, spot: Spot, ancestor: Spot) -> bool {
        let mut current = spot;
        while current != ancestor {
            match self.place(current) {
                Some(place) if current != Spot::ROOT => current = place.parent,
                _ => return false,
            }
        }
        true
    }

    /// Marks a value as a secret that must not be displayed.
    pub(super) fn hide(&mut self, spot: Spot) {
        let Some(place) = self.places.get_mut(spot.0 as usize) else { return };
        place.secret = true;
        self.secret_lines.insert(place.position.line);
    }

    /// Whether the value must not be displayed.
    pub(super) fn is_secret(&self, spot: Spot) -> bool {
        self.place(spot).is_some_and(|place| place.secret)
    }

    /// Whether the line must not be displayed.
    pub(super) fn is_secret_line(&self, line: usize) -> bool {
        self.secret_lines.contains(&line)
    }

    /// The spots of all values.
    pub(super) fn all(&self) -> impl Iterator<Item = Spot> + use<> {
        (0..u32::try_from(self.places.len()).unwrap_or(u32::MAX)).map(Spot)
    }
}

/// The advice for a text that is not valid YAML.
pub(super) const NOT_YAML: &str = "look for a bracket, a quote or a ':' that is missing, here or above, and for wrong indentation";

/// A key for use in a path, in quotes if it contains a dot or a bracket.
fn plain_key(key: &str) -> Cow<'_, str> {
    let plain = |c: char| c.is_alphanumeric() || "-_+<".contains(c);
    if !key.is_empty() && key.chars().all(plain) {
        return Cow::Borrowed(key);
    }
    Cow::Owned(format!("{key:?}"))
}

impl Place {
    fn new(parent: Spot, step: Step, position: Position, scalar: Option<String>) -> Self {
        Self { parent, step, position, scalar, children: Vec::new(), secret: false }
    }
}
