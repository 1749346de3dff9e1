use config::tier::{StoreConfig, TierConfig};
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
    let directory = Directory::new(root.path());
    let [old, new] =
        [directory.staged(&directory.begin()?)?, directory.staged(&directory.begin()?)?];
    File::options().write(true).open(&old)?.set_modified(std::time::UNIX_EPOCH)?;
    directory.delete_stale_uploads();
    assert_eq!((old.exists(), new.exists()), (false, true));
    Ok(())
}
