use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::LazyLock;

use super::{Opener, PrivateKey, PublicKey, UnsealError, open, seal, whole_segments};

static KEYS: LazyLock<Vec<PrivateKey>> = LazyLock::new(|| vec![PrivateKey::generate().unwrap()]);
/// Where Tink's stream begins with a key of 3072 bits.
const HEAD: usize = 18 + 384;

fn content(length: usize) -> Vec<u8> {
    (0..=250).cycle().take(length).collect()
}

fn sealed(length: usize) -> Vec<u8> {
    seal(KEYS[0].public(), b"a", &content(length)).unwrap()
}

fn refusal(context: &[u8], file: &[u8]) -> UnsealError {
    UnsealError::of(&open(&KEYS, context, file).unwrap_err()).unwrap()
}

#[test]
fn contents_that_end_around_the_end_of_a_segment_come_back() {
    for length in [0, 1, 4_039, 4_040, 4_041, 8_119, 8_120, 8_121, 50_000] {
        assert_eq!(open(&KEYS, b"a", &sealed(length)).unwrap(), content(length));
    }
}

#[test]
fn each_kind_of_change_is_found() {
    let file = sealed(16_280);
    for at in [17, 100, HEAD, HEAD + 1, HEAD + 39, HEAD + 40, HEAD + 4_095, 9_000, file.len() - 1] {
        let mut flipped = file.clone();
        flipped[at] ^= 1;
        assert_eq!(refusal(b"a", &flipped), UnsealError::Changed, "byte {at}");
    }
    let mut swapped = file.clone();
    swapped[HEAD + 4_096..HEAD + 3 * 4_096].rotate_left(4_096);
    assert_eq!(refusal(b"a", &swapped), UnsealError::Changed);
    assert_eq!(refusal(b"a", &[&file[..], &[0]].concat()), UnsealError::Changed);
    assert_eq!(refusal(b"b", &file), UnsealError::Changed);
    assert_eq!(refusal(b"a", &content(100)), UnsealError::NotSealed);
    for length in [0, 100, HEAD + 40, HEAD + 4_096] {
        assert_eq!(refusal(b"a", &file[..length]), UnsealError::Cut);
    }
}

#[test]
fn a_file_whose_writer_died_gives_its_whole_segments() {
    let file = sealed(20_000);
    let whole = whole_segments(&mut file.as_slice(), 10_000).unwrap() as usize;
    let mut read = Vec::new();
    let end = Opener::new(&KEYS, b"a", &file[..whole]).unwrap().read_to_end(&mut read);
    assert_eq!(UnsealError::of(&end.unwrap_err()), Some(UnsealError::Cut));
    assert_eq!(read, content(8_120));
}

#[test]
fn a_new_key_is_private_never_replaced_and_opens_only_its_own() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("eu.key");
    let id = PrivateKey::create(&path).unwrap().public().id();
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert!(PrivateKey::create(&path).unwrap_err().to_string().contains("exists"));
    assert!(format!("{:#}", PublicKey::read(&path).unwrap_err()).contains("its public half"));
    let file = seal(&PublicKey::read(&dir.path().join("eu.key.pub")).unwrap(), b"", b"x").unwrap();
    assert_eq!(refusal(b"", &file), UnsealError::OtherKey(id));
    let both = [KEYS[0].clone(), PrivateKey::read(&path).unwrap()];
    assert_eq!(open(&both, b"", &file).unwrap(), b"x");
}
