use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use config::tier::{StoreConfig, TierConfig};
use engine::rt::sim::{SimOptions, World};
use engine::rt::store::Store;

use super::*;

/// A core's handle of a directory, with a real store thread behind it.
fn store(root: &Path) -> Store {
    let config = TierConfig::with_store(StoreConfig::Directory(root.to_owned()), "");
    let mut ports = crate::start(&config, 5, &[]).expect("two threads");
    assert_eq!(ports.len(), 5);
    Store::real(ports.remove(4))
}

fn body(text: &str) -> Vec<Slice> {
    text.as_bytes().chunks(2).map(|it| Slice::from_vec(it.to_vec())).collect()
}

#[tokio::test]
async fn an_object_is_a_file_at_its_key() -> Result<(), StoreError> {
    let root = tempfile::tempdir().expect("a directory");
    let store = store(root.path());
    store.put("t-id/0/a.log", body("hello")).await?;
    assert_eq!(fs::read(root.path().join("t-id/0/a.log")).expect("a file"), b"hello");
    assert_eq!(store.head("t-id/0/a.log").await?, 5);
    for (range, expected) in [(1..3, "el"), (3..u64::MAX, "lo"), (9..12, "")] {
        assert_eq!(&*store.get("t-id/0/a.log", range).await?, expected.as_bytes());
    }
    for key in ["t-id/0/b.log", "t-id/0", "t-id/0/a.log/b"] {
        assert_eq!(store.head(key).await.map_err(|it| it.kind), Err(StoreErrorKind::NotFound));
    }
    store.delete("t-id/0/a.log").await?;
    store.delete("t-id/0/a.log").await?;
    assert!(!root.path().join("t-id").exists(), "empty folders go too");
    Ok(())
}

#[tokio::test]
async fn parts_are_invisible_until_all_are_there_and_an_abort_leaves_nothing()
-> Result<(), StoreError> {
    let root = tempfile::tempdir().expect("a directory");
    let store = store(root.path());
    let upload = store.begin_upload("t/a").await?;
    let second = store.put_part("t/a", &upload, 1, 3, body("def")).await?;
    assert!(store.complete_upload("t/a", &upload, vec![second.clone()]).await.is_err());
    let first = store.put_part("t/a", &upload, 0, 0, body("abc")).await?;
    assert_eq!(store.list("", None).await?.objects, []);
    for _ in 0..2 {
        store.complete_upload("t/a", &upload, vec![first.clone(), second.clone()]).await?;
    }
    store.abort_upload("t/a", &upload).await?;
    store.abort_upload("t/a", "../t/a").await?;
    assert_eq!(&*store.get("t/a", 0..9).await?, b"abcdef");

    let upload = store.begin_upload("t/b").await?;
    store.put_part("t/b", &upload, 0, 0, body("abc")).await?;
    store.abort_upload("t/b", &upload).await?;
    assert!(store.put_part("t/b", &upload, 1, 3, body("def")).await.is_err());
    assert_eq!(fs::read_dir(root.path().join(STAGING)).expect("a folder").count(), 0);
    Ok(())
}

/// `length` bytes that differ from block to block, and begin `shift` bytes after a block's start in memory.
fn pattern(length: usize, shift: usize) -> Slice {
    let all = Slice::from_vec((0..length + 8_192).map(|at| (at % 251) as u8).collect());
    let start = all.as_ptr().addr().wrapping_neg() % 4_096 + shift;
    all.slice(start..start + length)
}

#[tokio::test]
async fn large_parts_and_ranges_are_whole_however_they_are_aligned() -> Result<(), StoreError> {
    const PIECE: usize = 128 << 10;
    let root = tempfile::tempdir().expect("a directory");
    let store = store(root.path());
    let parts = [
        vec![pattern(2 * PIECE, 0), pattern(40 * PIECE, 0)],
        vec![pattern(PIECE, 0), pattern(PIECE, 1), pattern(PIECE, 0)],
        vec![pattern(2 * PIECE + 100, 0), pattern(PIECE, 0)],
        vec![pattern(3 * PIECE, 0)],
    ];
    let (upload, mut all, mut ids) = (store.begin_upload("t/a").await?, Vec::new(), Vec::new());
    for (index, part) in parts.iter().enumerate() {
        ids.push(store.put_part("t/a", &upload, index, all.len() as u64, part.clone()).await?);
        part.iter().for_each(|slice| all.extend_from_slice(slice));
    }
    store.complete_upload("t/a", &upload, ids).await?;
    assert!(fs::read(root.path().join("t/a")).expect("a file") == all);
    for (start, end) in
        [(0, 8 * PIECE), (1, 17 * PIECE + 5), (4_097, usize::MAX), (48 * PIECE, usize::MAX)]
    {
        let read = store.get("t/a", start as u64..end as u64).await?;
        assert!(*read == all[start..end.min(all.len())], "from {start} to {end}");
    }
    Ok(())
}

#[test]
fn a_paced_write_takes_a_turn_for_each_piece_and_ends_in_time() -> Result<(), StoreError> {
    // The folder for temporary files may be in memory, and have no direct I/O.
    let program = std::env::current_exe().expect("a path");
    let root = tempfile::tempdir_in(program.parent().expect("a folder")).expect("a directory");
    let (world, turns) = (World::new(1, SimOptions::default()), Arc::new(AtomicUsize::new(0)));
    let counted = Arc::clone(&turns);
    let pace = Pace::new(&world.client_rt(), move |now, _| {
        counted.fetch_add(1, Ordering::Relaxed);
        now + Duration::from_hours(1)
    });
    let body = pattern(1 << 20, 0);
    let action = Action::Put { body: vec![body.clone()] };
    let directory = Directory::new(root.path(), Duration::from_millis(100));
    directory.call(Request { key: "a".into(), action, pace: Some(pace) })?;
    assert!(fs::read(root.path().join("a")).expect("a file") == *body);
    assert_eq!(turns.load(Ordering::Relaxed), 8);
    Ok(())
}

#[tokio::test]
async fn a_listing_comes_in_pages_in_the_order_of_bytes() -> Result<(), StoreError> {
    let root = tempfile::tempdir().expect("a directory");
    let mut keys: Vec<String> = (0..1_200).map(|it| format!("p/a/{}/{it}", it % 11)).collect();
    // `-` sorts before `/`, and `0` after it.
    keys.extend(["p/a-b/x", "p/a0", "p/b"].map(String::from));
    keys.sort();
    for path in keys.iter().map(|key| root.path().join(key)) {
        fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
        fs::write(path, "x").expect("a file");
    }
    let store = store(root.path());
    let first = store.list("p/a", None).await?;
    let second = store.list("p/a", Some(first.objects[999].key.as_str())).await?;
    assert_eq!((first.is_complete, second.is_complete), (false, true));
    let listed = first.objects.into_iter().chain(second.objects).map(|it| it.key);
    assert_eq!(listed.collect::<Vec<_>>(), keys[..keys.len() - 1]);
    assert_eq!(store.list("q/", None).await?, Listing { objects: vec![], is_complete: true });
    Ok(())
}

#[tokio::test]
async fn a_missing_root_is_neither_created_nor_taken_for_an_empty_one() {
    let parent = tempfile::tempdir().expect("a directory");
    let store = store(&parent.path().join("unmounted"));
    let outcomes = [
        store.put("a/b", body("x")).await,
        store.head("a/b").await.map(drop),
        store.delete("a/b").await,
        store.list("a/", None).await.map(drop),
    ];
    assert_eq!(outcomes.map(|it| it.map_err(|it| it.kind)), [Err(StoreErrorKind::NoBucket); 4]);
}

#[test]
fn only_old_uploads_are_deleted_at_a_start() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let directory = Directory::new(root.path(), Duration::ZERO);
    let [old, new] =
        [directory.staged(&directory.begin()?)?, directory.staged(&directory.begin()?)?];
    File::options().write(true).open(&old)?.set_modified(std::time::UNIX_EPOCH)?;
    directory.delete_stale_uploads();
    assert_eq!((old.exists(), new.exists()), (false, true));
    Ok(())
}
