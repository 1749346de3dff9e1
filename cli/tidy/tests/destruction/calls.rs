//! Recognises the calls that delete, truncate or overwrite. Tokens have no types, so names decide.

use super::words;
use crate::source::{Source, Token};

/// The destructive methods of the runtime and the store. A rename replaces its target.
pub(super) const PRIMITIVES: &str = "abort_upload complete_upload delete make_dir_with put \
    put_part remove_dir_all remove_file rename replace_file replace_files shorten_unused truncate write_at \
    write_file write_gathered";

/// Functions that destroy what their caller chooses, so the caller needs the proof.
pub(super) const WRAPPERS: &str = "adopt_log_start append_group_tombstones apply_local_retention \
    apply_retention begin_restored clean compare_last_batch copy_again cut_doubtful_epoch cut_files delete_all \
    delete_group delete_later delete_leftovers delete_objects delete_partition delete_records delete_segment \
    delete_share_offsets delete_state discard discard_damaged discard_future discard_holes \
    drop_uploaded expire_ids expire_offsets expire_producers fit_range follow_fate forget_offsets \
    forget_unknown_share_topics housekeep put_away raise_log_start release_remote_segments \
    remove_if_there remove_kept remove_snapshot remove_snapshots rename_if_there rename_or_remove \
    renew_snapshots request_discard restart_at restart_mirror_at retire_segment set_aside set_aside_because \
    start_from start_from_remote swap topic_deleted topic_deleted_in truncate_aside truncate_by_epoch \
    truncate_aside_as truncate_damaged truncate_for_cut truncate_keeping truncate_outdated truncate_to truncate_uncommitted write_snapshot";

/// The functions of `std`, `libc` and `rustix`, unless a primitive has the same name.
const SYSTEM: &str = "fallocate ftruncate pwrite pwritev remove_dir renameat renameat2 \
    renameat_with rmdir set_len unlink unlinkat write_all_at";

/// Names that collections or clients have too. They count only as methods that are awaited
/// at once, or whose receiver is named after one of `RECEIVERS`.
const AMBIGUOUS: &str = "clean delete delete_records discard housekeep put swap truncate";
const RECEIVERS: &str = "dir file folder log partition site store";

/// Calls that only their context gives away, and the metadata records that remove something.
const SEQUENCES: &[&str] = &[
    "fs : : write",
    "fs : : copy",
    "File : : create",
    "OFlags : : TRUNC",
    "libc : : O_TRUNC",
    "libc : : truncate",
    ". write ( true )",
    "folder . write (",
    "shard . delete_offsets (",
    "RemoveAccessControlEntryRecord {",
    "RemoveDelegationTokenRecord {",
    "RemoveTopicRecord {",
    "RemoveUserScramCredentialRecord {",
    "UnregisterBrokerRecord {",
    "UnregisterControllerRecord {",
];

/// The tokens at which a file's product code destroys something.
pub(super) fn of(source: &Source) -> Vec<&Token> {
    let mut names: Vec<_> = [PRIMITIVES, WRAPPERS, SYSTEM].into_iter().flat_map(words).collect();
    names.sort_unstable();
    let sequences: Vec<_> = SEQUENCES.iter().map(|it| words(it)).collect();
    let tokens = &source.tokens;
    let destroys = |at: usize| {
        let name = tokens[at].text.as_str();
        names.binary_search(&name).is_ok() && is_call(tokens, at)
            || name == "fs" && imports_writer(&tokens[at..])
            || sequences.iter().any(|it| it[0] == name && begins(&tokens[at..], it))
    };
    let found = (0..tokens.len()).filter(|at| destroys(*at)).map(|at| &tokens[at]);
    found.filter(|token| !source.is_test(token.line)).collect()
}

fn is_call(tokens: &[Token], at: usize) -> bool {
    let before = |count| at.checked_sub(count).map_or("", |at| tokens[at].text.as_str());
    let (rest, is_path) = (&tokens[at + 1..], before(1) == ":" && before(2) == ":");
    if !words(AMBIGUOUS).contains(&before(0)) {
        // A function may also be passed on, or imported under another name.
        return before(1) != "fn" && (is_path || begins(rest, &["("]) || begins(rest, &["as"]));
    }
    if is_path {
        return matches!(before(3), "File" | "Store" | "Log" | "Partition");
    }
    let receiver = before(2).rsplit('_').next().unwrap_or_default();
    let is_awaited = || begins(&rest[group(rest).len()..], &[".", "await"]);
    before(1) == "."
        && begins(rest, &["("])
        && (words(RECEIVERS).contains(&receiver) || is_awaited())
}

/// Whether an import from `fs` would let `write` or `copy` be called without their module's name.
fn imports_writer(tokens: &[Token]) -> bool {
    begins(tokens, &["fs", ":", ":"])
        && group(&tokens[3..]).iter().any(|it| matches!(&*it.text, "write" | "copy" | "*"))
}

pub(super) fn begins(tokens: &[Token], texts: &[&str]) -> bool {
    tokens.iter().take(texts.len()).map(|it| it.text.as_str()).eq(texts.iter().copied())
}

/// The first token and, if it opens a bracket, all others up to the one that closes it.
pub(super) fn group(tokens: &[Token]) -> &[Token] {
    let mut depth = 0;
    let last = tokens.iter().position(|token| {
        match token.text.as_str() {
            "(" | "[" | "{" => depth += 1,
            ")" | "]" | "}" => depth -= 1,
            _ => {}
        }
        depth == 0
    });
    last.map_or(tokens, |last| &tokens[..=last])
}
