//! A program with `panic = "abort"` survives a corrupt database, because no panic is raised, not
//! even one that is caught.

use std::cell::Cell;
use std::path::Path;
use std::{fs, panic};

use raft_conformance::directory;
use raft_conformance::files::{read_files, write_files};
use raft_conformance::medium::Files;
use raft_core::FormerIncarnations;
use raft_core::id::GroupId;
use raft_core::store::StableRecord;
use raft_store_redb::{RedbConfig, open_host_read_only, salvage_host};

use crate::shared::used::{Filled, identity};
use crate::store::{MAIN, open_host, open_host_or_rebuild, open_or_rebuild, open_read_only};

const PAGE_BYTES: usize = 4096;

thread_local! {
    /// Other tests of this process may panic on their own threads.
    static PANICS: Cell<usize> = const { Cell::new(0) };
}

/// Calls `check` on a copy of `files` for each used page and each way to corrupt it. It also gets
/// the page's intact bytes.
fn with_each_corrupt_page(files: &Files, mut check: impl FnMut(&Path, &[u8])) {
    let previous = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        PANICS.set(PANICS.get() + 1);
        previous(info);
    }));

    let corruptions: [fn(&mut [u8]); 3] = [
        |page| page.fill(0),
        |page| page[2..].fill(0xff),
        |page| page[2] ^= 0x40,
    ];
    let pages = files[MAIN].chunks(PAGE_BYTES).enumerate();
    for (number, intact) in pages.filter(|(_, page)| page.iter().any(|byte| *byte != 0)) {
        for corrupt in corruptions {
            let place = directory();
            write_files(place.path(), files).expect("write");
            let mut bytes = files[MAIN].clone();
            corrupt(&mut bytes[number * PAGE_BYTES..][..PAGE_BYTES]);
            fs::write(place.path().join(MAIN), bytes).expect("write");

            check(place.path(), intact);
            assert_eq!(PANICS.get(), 0, "page {number}");
        }
    }
}

fn has(page: &[u8], text: &str) -> bool {
    page.windows(text.len()).any(|part| part == text.as_bytes())
}

#[test]
fn a_lone_node_is_rebuilt_without_a_panic_and_keeps_a_readable_identity() {
    let filled = Filled::new(40);
    let closed = read_files(filled.path()).expect("read");
    let stores = filled.open();
    let killed = read_files(filled.path()).expect("read");
    drop(stores);

    for files in [closed, killed] {
        let mut remembered = 0;
        with_each_corrupt_page(&files, |place, page| {
            let _ = open_read_only(place);
            let stores = open_or_rebuild(place).expect("rebuild");
            let Some(former) = FormerIncarnations::load(stores.stable.as_ref()).expect("load")
            else {
                return filled.verify_open(&stores).expect("the page was unused");
            };

            // The header, the list of tables and the table of records lead to the identity.
            let is_on_path = ["redb\x1a", "records", "stable/"]
                .iter()
                .any(|text| has(page, text));
            assert!(is_on_path || former.identity == Some(identity()));
            remembered += usize::from(former.identity.is_some());
        });
        assert!(remembered > 0);
    }
}

#[test]
fn a_host_is_read_and_rebuilt_without_a_panic() {
    let filled = Filled::new(40);
    let mut host = open_host(filled.path()).expect("adopt");
    for group in [0, 7] {
        host.put(GroupId::new(group), b"replica").expect("put");
    }
    host.commit().expect("commit");
    let killed = read_files(filled.path()).expect("read");
    drop(host);

    for files in [read_files(filled.path()).expect("read"), killed] {
        with_each_corrupt_page(&files, |place, _| {
            let _ = open_host_read_only(place, &RedbConfig::default());
            drop(salvage_host(place, &RedbConfig::default()).expect("salvage"));
            drop(open_host_or_rebuild(place).expect("rebuild"));
        });
    }
}
