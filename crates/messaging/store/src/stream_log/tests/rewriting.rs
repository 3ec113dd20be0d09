use super::*;

/// Rewrites all files, those of each epoch into one. Only every third message stays.
fn thin_out(rewriter: &StreamRewriter) -> io::Result<()> {
    let fate = |number| if number % 3 == 0 { Fate::Keep } else { Fate::Drop };
    for files in rewriter.files().chunk_by(StreamFile::has_epoch_of) {
        let header = rewriter.survey(&files[0], |_| {})?.header.unwrap();
        rewriter.rewrite((files, &header), u64::MAX, fate, |_| None, |_, _| false)?;
    }
    Ok(())
}

fn thirds(last: u64) -> Vec<u64> {
    (3..=last).step_by(3).collect()
}

/// A stream with 40 messages in two epochs of three files each.
fn six_files(disk: &RecordedDisk) -> Open {
    let (mut stream, mut rows) = (Open::new(disk), Vec::new());
    for _ in 0..2 {
        stream = Open::new(disk);
        for groups in [[1, 4], [2, 6], [3, 4]] {
            groups.into_iter().for_each(|messages| stream.append(messages, 700));
            stream.writer.seal(SALT);
        }
        rows.append(&mut stream.rows);
    }
    Open { rows, ..stream }
}

/// The disk after a power failure. The states of a step differ with `seed`.
fn after_failure(disk: &RecordedDisk, operations: usize, mut seed: u64) -> RecordedDisk {
    disk.after_power_failure(operations, &mut |below| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) % below
    })
}

#[test]
fn readers_go_on_over_a_rewrite_and_find_messages_by_their_old_rows() {
    let disk = RecordedDisk::default();
    let mut stream = six_files(&disk);
    let mut scan = StreamScan::new(stream.log.clone(), 1);
    (0..2).for_each(|_| drop(scan.next_part().unwrap()));
    let (bookmark, before) = (scan.bookmark().unwrap(), disk.used());
    assert_eq!(stream.log.read(&stream.rows).unwrap().len(), 40);

    thin_out(&stream.writer.seal(SALT)).unwrap();
    assert_eq!(stream.log.files().len(), 2);
    assert!(disk.used() < before / 2, "{} of {before}", disk.used());
    assert_eq!(read(&mut scan), thirds(40)[1..]);
    assert_eq!(
        read(&mut StreamScan::from_bookmark(stream.log.clone(), 7, bookmark)),
        thirds(40)[2..]
    );
    let again = Open::new(&disk.copied());
    assert_eq!(again.last, 40, "the last message is gone, but not its number");
    for log in [&stream.log, &again.log] {
        let found = log.read(&stream.rows).unwrap();
        assert_eq!(found.iter().map(Envelope::seq).collect::<Vec<_>>(), thirds(40));
        assert_eq!(log.damaged(), []);
    }
    stream.append(2, 1);
    assert_eq!(read(&mut scan), [41, 42]);
}

#[test]
fn a_power_failure_at_any_step_of_a_rewrite_loses_nothing() {
    let disk = RecordedDisk::default();
    let mut stream = six_files(&disk);
    let (rewriter, begin) = (stream.writer.seal(SALT), disk.operation_count());
    thin_out(&rewriter).unwrap();
    let end = disk.operation_count();
    assert!(end - begin > 12, "two files are written and renamed, and four removed");
    for (operations, seed) in (begin..=end).flat_map(|operations| (0..8).map(move |seed| (operations, seed))) {
        let disk = after_failure(&disk, operations, seed);
        let mut stream = Open::new(&disk);
        let mut found = stream.read_from(1);
        assert!(found.is_sorted_by(|one, next| one < next), "{found:?}");
        assert!(operations < end || found == thirds(40), "nothing returns: {found:?}");
        found.retain(|number| number % 3 == 0);
        assert_eq!(
            (stream.last, found, stream.log.damaged()),
            (40, thirds(40), vec![]),
            "{operations} {seed}"
        );
        thin_out(&stream.writer.seal(SALT)).unwrap();
        assert_eq!((stream.read_from(1), disk.files().len()), (thirds(40), 2));
    }
}

#[test]
fn a_copy_that_ends_anywhere_goes_on_from_rewritten_files() {
    let mut stream = six_files(&RecordedDisk::default());
    let mut copies: Vec<StreamCopy> = (0..40).map(|_| open_copy(&RecordedDisk::default())).collect();
    for (copy, last) in copies.iter_mut().zip(0..) {
        copy_up_to(last, &stream, copy);
    }
    thin_out(&stream.writer.seal(SALT)).unwrap();
    for mut copy in copies {
        let had = copy.last();
        let (mut scan, mut copied) = (StreamScan::new(stream.log.clone(), had + 1), Vec::new());
        assert!(scan.copy_next(&mut copied, usize::MAX / 2, 40).unwrap());
        copy.append(copied.into(), None).unwrap();
        let expected: Vec<u64> = (1..=40).filter(|number| *number <= had || number % 3 == 0).collect();
        assert_eq!(read(&mut StreamScan::new(copy.log(), 1)), expected);
        assert_eq!((copy.last(), copy.log().damaged()), (40, vec![]));
    }
}

#[test]
fn a_rewriter_changes_nothing_once_its_copy_is_cut_or_closed() {
    let stream = six_files(&RecordedDisk::default());
    let disk = RecordedDisk::default();
    let mut copy = open_copy(&disk);
    copy_up_to(40, &stream, &mut copy);
    let rewriter = copy.seal(SALT).unwrap();
    copy.cut(33).unwrap();
    assert_eq!(thin_out(&rewriter).unwrap_err().kind(), io::ErrorKind::Interrupted);
    let rewriter = copy.seal(SALT).unwrap();
    drop(copy);
    assert_eq!(thin_out(&rewriter).unwrap_err().kind(), io::ErrorKind::Interrupted);
    assert_eq!(Open::new(&disk).read_from(1), all(33));
}

#[test]
fn damage_is_named_and_mended_from_a_copy_whatever_it_has_hit() {
    let whole = RecordedDisk::default();
    let source = six_files(&whole);
    let files: Vec<(String, usize)> = whole
        .files()
        .into_iter()
        .map(|(name, bytes)| (name, bytes.len()))
        .collect();
    for (nth, (name, bytes)) in files.iter().enumerate().take(5) {
        for kind in ["byte", "end", "header", "file"] {
            let disk = whole.copied();
            match kind {
                "byte" => disk.flip(name, bytes / 2),
                "end" => disk.cut(name, bytes / 2),
                "header" => disk.cut(name, 30),
                // Only its owner knows whether the oldest file is missing.
                _ if nth == 0 => continue,
                _ => disk.remove(Path::new(name)).unwrap(),
            }
            let mut stream = Open::new(&disk);
            let found = stream.read_from(1);
            let [(first, last)] = stream.log.damaged()[..] else {
                panic!("{kind} of {name}: {:?}", stream.log.damaged())
            };
            assert_eq!(found, (1..first).chain(last + 1..=40).collect::<Vec<_>>());
            let (copied, begin) = (
                source.log.copy_part(first, last, usize::MAX).unwrap(),
                disk.operation_count(),
            );
            let mended = stream.writer.seal(SALT).mend(copied.into(), |_| None).unwrap();
            assert_eq!((mended, stream.log.damaged()), (Some((first, last)), vec![]));
            assert_eq!(stream.log.read(&source.rows).unwrap().len(), 40);
            let again = Open::new(&disk.copied());
            assert_eq!(
                (again.read_from(1), again.log.epochs()),
                (all(40), source.log.epochs()),
                "{kind} of {name}"
            );
            for operations in begin..disk.operation_count() {
                let left = Open::new(&after_failure(&disk, operations, nth as u64)).read_from(1);
                assert!(
                    found.iter().all(|number| left.contains(number)),
                    "{kind} of {name}: {left:?}"
                );
            }
        }
    }
}

#[test]
fn a_rewrite_keeps_damage_unless_its_messages_are_removed() {
    for is_removed in [false, true] {
        let disk = RecordedDisk::default();
        let mut stream = six_files(&disk);
        let (name, bytes) = disk.files().into_iter().next().unwrap();
        disk.flip(&name, bytes.len() - 200);
        let rewriter = stream.writer.seal(SALT);
        let files = &rewriter.files()[..3];
        let header = rewriter.survey(&files[0], |_| {}).unwrap().header.unwrap();
        rewriter
            .rewrite((files, &header), 40, |_| Fate::Keep, |_| None, |_, _| is_removed)
            .unwrap();
        let again = Open::new(&disk);
        assert_eq!(again.read_from(1).len(), 36);
        assert_eq!(again.log.damaged(), Vec::from_iter((!is_removed).then_some((2, 5))));
    }
}

#[test]
fn a_closed_writer_goes_on_in_its_file() {
    let disk = RecordedDisk::default();
    let mut stream = Open::new(&disk);
    stream.append(2, 1);
    stream.writer.close();
    stream.append(2, 1);
    assert_eq!(
        (stream.log.read(&stream.rows).unwrap().len(), disk.files().len()),
        (4, 1)
    );
}
