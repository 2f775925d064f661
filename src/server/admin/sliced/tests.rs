use zkd_core::replication::peer::RoleStatus;

use super::super::json::{field, print};
use super::super::tests::view_of;
use super::*;

#[test]
fn a_document_in_slices_is_printed_as_a_whole_one() {
    fn rows() -> Vec<Json> {
        (0..10_000).map(|number| Json::Object(vec![field("number", number)])).collect()
    }
    let report = SlicedReport::new(view_of("*", RoleStatus::default(), None, None), |_, out| {
        Box::pin(async move {
            out.open_document();
            out.open("none", JsonContainer::Object);
            out.close();
            out.open("inner", JsonContainer::Object);
            out.open("rows\n\u{9b}", JsonContainer::List);
            out.each(rows(), |out, row| out.item(row)).await;
            out.close();
            out.open("empty", JsonContainer::List);
            out.close();
            out.close();
            out.fields(vec![field("error", Json::Null)]);
            out.close();
        })
    });
    let inner = vec![field("rows\n\u{9b}", Json::List(rows())), field("empty", Json::List(Vec::new()))];
    let whole = vec![field("none", Fields::new()), field("inner", inner), field("error", Json::Null)];
    let slices: Vec<_> = report.collect();
    assert!(slices.iter().all(|slice| slice.len() < SLICE_BYTES + 100));
    assert!(slices.concat() == print(&whole.into()));
}

#[test]
fn batches_have_every_key_once_and_in_order() {
    let mut random = fastrand::Rng::with_seed(1);
    let mut keys: Vec<_> = (0..1000).map(|number| format!("{number}{}", "x".repeat(random.usize(..4000)))).collect();
    keys.push("5".repeat(1 << 20));
    let (mut batches, mut found) = (SortedBatches::<String>::new(0, 0), Vec::new());
    while batches.needs_pass() {
        random.shuffle(&mut keys);
        keys.iter().chain(&keys[..100]).for_each(|key| batches.offer(key.as_str()));
        let batch = batches.end_pass();
        assert!(batch.len() < 200);
        found.extend(batch);
    }
    keys.sort();
    assert!(found == keys);
}
