use super::*;

/// Returns random-looking bytes, which are different for each `number`.
fn noise(number: u64, size: usize) -> Vec<u8> {
    let words = (0..size.div_ceil(32) as u64)
        .map(|at| names::sha256_bytes(&[number, at].map(u64::to_le_bytes).concat()));
    let mut bytes: Vec<u8> = words.flatten().collect();
    bytes.truncate(size);
    bytes
}

/// Applies a delta like a node: piece by piece, each verified before it is used.
fn apply(old: &[u8], pieces: &[Piece], delta: &[u8]) -> Vec<u8> {
    let (mut new, mut rest) = (Vec::new(), delta);
    for piece in pieces {
        let (frame, behind) = rest.split_at(usize::try_from(piece.size).unwrap());
        rest = behind;
        assert_eq!(names::sha256_hex(frame), piece.sha256.as_str());
        assert!(piece.makes <= PIECE && piece.reads <= REFERENCE);
        let prefix =
            &old[usize::try_from(piece.from).unwrap()..][..usize::try_from(piece.reads).unwrap()];
        let before = new.len();
        new.extend(made(piece, frame, prefix));
        assert_eq!(new.len() - before, usize::try_from(piece.makes).unwrap());
    }
    assert!(rest.is_empty());
    new
}

fn made(piece: &Piece, frame: &[u8], prefix: &[u8]) -> Vec<u8> {
    let unpack = |prefix: &[u8]| {
        let mut decoder = Decoder::with_ref_prefix(frame, prefix).unwrap();
        decoder.window_log_max(WINDOW).unwrap();
        let mut bytes = Vec::new();
        decoder.read_to_end(&mut bytes).unwrap();
        bytes
    };
    let Some(inside) = &piece.inside else { return unpack(prefix) };
    let prefix = zstd::decode_all(prefix).unwrap();
    let content = unpack(&prefix);
    assert_eq!((prefix.len() as u64, content.len() as u64), (inside.reads, inside.makes));
    packed(&content)
}

fn packed(content: &[u8]) -> Vec<u8> {
    let mut encoder = trilith_lifecycle::release::frames::encoder(Vec::new()).unwrap();
    encoder.write_all(content).unwrap();
    encoder.finish().unwrap()
}

fn delta_of(old: &[u8], new: &[u8]) -> (Vec<Piece>, Vec<u8>) {
    delta(Kind::Other, old, new)
}

fn delta(kind: Kind, old: &[u8], new: &[u8]) -> (Vec<Piece>, Vec<u8>) {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    std::fs::write(at("old"), old).unwrap();
    std::fs::write(at("new"), new).unwrap();
    let pieces = make(kind, (&at("old"), &at("new")), &at("delta"), 3).unwrap();
    (pieces, std::fs::read(at("delta")).unwrap())
}

#[test]
fn applying_a_delta_to_the_old_part_gives_the_new_part() {
    let old = noise(1, 500_000);
    let new = [&old[..200_000], &noise(2, 3000), &old[200_100..]].concat();
    let (pieces, delta) = delta_of(&old, &new);
    assert_eq!(apply(&old, &pieces, &delta), new);
    assert!((3000..3500).contains(&delta.len()), "{}", delta.len());
}

#[test]
fn deltas_of_equal_and_empty_parts_are_small() {
    let old = noise(1, 100_000);
    let (pieces, delta) = delta_of(&old, &old);
    assert_eq!(apply(&old, &pieces, &delta), old);
    assert!(delta.len() < 100, "{}", delta.len());
    let (pieces, delta) = delta_of(&old, b"");
    assert_eq!((apply(&old, &pieces, &delta).len(), pieces.len()), (0, 0));
    let (pieces, delta) = delta_of(b"", &old);
    assert_eq!(apply(b"", &pieces, &delta), old);
}

/// The old part is larger than the range that a piece may refer to, and content from its end is now at the start.
#[test]
fn a_piece_refers_to_the_range_that_has_its_blocks() {
    const MIB: usize = 1 << 20;
    let mut old = vec![0; 170 * MIB];
    aws_lc_rs::rand::fill(&mut old).unwrap();
    let new = [&old[140 * MIB..], &old[..20 * MIB + 77]].concat();
    let (pieces, delta) = delta_of(&old, &new);
    assert_eq!(pieces.len(), 2);
    assert!(pieces[0].from > 40 * MIB as u64, "{pieces:?}");
    assert_eq!(apply(&old, &pieces, &delta), new);
    // The first two MiB of the second piece come from the end of the old part, but the piece refers to its start.
    assert!(delta.len() < 3 * MIB, "{}", delta.len());
}

/// Returns a UKI with a kernel, and two frames in its initrd.
fn system(kernel: u64, programs: &[u8], between: &[u8], modules: &[u8]) -> Vec<u8> {
    [&noise(kernel, 300_000), &packed(programs), between, &packed(modules), b"signature"].concat()
}

#[test]
fn frames_are_compared_by_their_decompressed_content() {
    let (programs, modules) = (noise(1, 3_000_000), noise(2, 5_000_000));
    let old = system(3, &programs, b"", &modules);
    let newer = [&programs[..9000], b"news", &programs[9000..]].concat();
    let changed = [b"changed", &modules[..4_000_000], &noise(4, 2000)].concat();
    let new = system(5, &newer, b"microcode", &changed);
    let (pieces, made_of) = delta(Kind::System(None), &old, &new);
    assert_eq!(apply(&old, &pieces, &made_of), new);
    let inside: Vec<bool> = pieces.iter().map(|it| it.inside.is_some()).collect();
    assert_eq!(inside, [false, true, false, true, false]);
    assert!((302_000..304_000).contains(&made_of.len()), "{}", made_of.len());
}

/// A node could not restore such a frame, so the delta contains its compressed bytes.
#[test]
fn a_frame_of_another_compressor_is_stored_as_plain_bytes() {
    let (old, new) = (noise(1, 2_000_000), noise(2, 2_000_000));
    let [old, new] = [old, new]
        .map(|it| zstd::encode_all([it.as_slice(), &it].concat().as_slice(), 19).unwrap());
    let (pieces, made_of) = delta(Kind::System(None), &old, &new);
    assert_eq!(apply(&old, &pieces, &made_of), new);
    assert!(pieces.iter().all(|it| it.inside.is_none()));
}

#[test]
fn a_frame_whose_piece_exceeds_the_memory_of_a_node_stays_compressed() {
    let [old, new] = [1, 2].map(|byte| {
        let file = tempfile::NamedTempFile::new().unwrap();
        zstd::stream::copy_encode(&[byte; 1000][..], &file, 1).unwrap();
        file
    });
    let (old, new) = (Old::read(old.path()).unwrap(), Part::open(new.path()).unwrap());
    let stretch = Stretch { lies: 0..new.size, frame: Some(0..old.part.size) };
    for (memory, is_inside) in [(2100, true), (2000, false)] {
        let pieces = pieces_within(memory, (&old, &new), &stretch, 1).unwrap();
        let found: Vec<_> = pieces.iter().map(|(it, _)| (it.makes, it.inside.is_some())).collect();
        assert_eq!(found, [(new.size, is_inside)]);
    }
}

#[test]
fn the_kernel_gets_a_piece_that_names_its_place_in_the_root() {
    let linux = noise(1, 3 * BLOCK + 7);
    let new = [&noise(2, 512), &linux[..], b"initrd"].concat();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, [&linux[..BLOCK], &linux[..3 * BLOCK]].concat()).unwrap();
    let root = Part::open(file.path()).unwrap();
    assert_eq!(Kernel::locate(&noise(3, BLOCK), 512, &root).unwrap(), None);
    let kernel = Kernel::locate(&linux, 512, &root).unwrap();
    let (pieces, made_of) = delta(Kind::System(kernel), b"old", &new);
    let found: Vec<_> = pieces.iter().map(|it| (it.makes, it.in_root)).collect();
    assert_eq!(found, [(512, None), (3 * 4096, Some(4096)), (13, None)]);
    assert_eq!(apply(b"old", &pieces, &made_of), new, "as older releases do");
}
