//! Finds text on the screen of a VM. It needs no font: the text is there if consecutive cells of the kernel's console are
//! equal exactly where its characters are equal, and empty exactly at its blanks.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::Machine;

/// The width of a character in pixels.
const WIDTH: usize = 8;
/// The height of a character in pixels.
const HEIGHT: usize = 16;

impl Machine {
    /// Waits until the monitor shows this ASCII text. It needs several words to be unambiguous.
    pub fn wait_on_monitor(&mut self, text: &str, patience: Duration) -> Result<()> {
        let console = self.console().clone();
        console.until(&format!("the monitor shows {text:?}"), patience, || {
            let picture = fs::read(self.screendump("ppm")?)?;
            let cells = cells(&picture).context("the screenshot is not a PPM file")?;
            ensure!(contains(&cells, text.as_bytes()), "the text is not there");
            Ok(())
        })
    }
}

/// Cuts a picture (ppm(5)) into the cells of the console, with one bit for each pixel.
fn cells(picture: &[u8]) -> Option<Vec<u128>> {
    let mut parts = picture.splitn(5, u8::is_ascii_whitespace);
    let width: usize = std::str::from_utf8(parts.nth(1)?).ok()?.parse().ok()?;
    let pixels = parts.nth(2)?;
    let columns = width / WIDTH;
    let rows = pixels.len().checked_div(3 * width * HEIGHT)?;
    let cell = |number: usize| {
        let corner = number / columns * HEIGHT * width + number % columns * WIDTH;
        // The green part is enough for grey text.
        let is_lit = |at: usize| pixels[3 * (corner + at / WIDTH * width + at % WIDTH) + 1] > 0x40;
        (0..WIDTH * HEIGHT).fold(0_u128, |bits, at| (bits << 1) | u128::from(is_lit(at)))
    };
    Some((0..rows * columns).map(cell).collect())
}

fn contains(cells: &[u128], text: &[u8]) -> bool {
    cells.windows(text.len()).any(|window| {
        let pairs = || window.iter().zip(text);
        pairs().all(|(cell, letter)| (*cell == 0) == (*letter == b' '))
            && pairs().all(|one| pairs().all(|other| (one.0 == other.0) == (one.1 == other.1)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_found_in_any_font() {
        let line = b"> the key of this machine";
        let mut picture = format!("P6\n{} {HEIGHT}\n255\n", line.len() * WIDTH).into_bytes();
        // In this font each row of a character has the bits of its code.
        let row = |letter: &u8| {
            let bits = letter - b' ';
            (0..WIDTH).flat_map(move |bit| [((bits >> bit) & 1) * 0xaa; 3])
        };
        picture.extend(line.iter().flat_map(row).collect::<Vec<u8>>().repeat(HEIGHT));
        let cells = cells(&picture).unwrap();
        assert!(contains(&cells, b"key of this machine"));
        assert!(!contains(&cells, b"key of that machine"));
    }
}
