use super::{NESTED, validate};

#[test]
fn valid_disk_selectors_are_accepted() {
    for text in [
        "disk.transport == \"nvme\" && !system_disk",
        "disk.size > 100u * GB && disk.size <= 2u * TiB",
        "disk.model.contains('Samsung') || glob('WD*', disk.model) // both",
        "disk.serial in ['a', \"b\", '''c''', r'\\d', 'd\\x41\\u00e4\\101']",
        "disk.symlinks.exists(link, link.startsWith('/dev/disk/by-id/nvme-'))",
        "size(disk.secondary_disks.filter(d, d != '')) == 2 && !disk.symlinks.all(s, s.matches('^a.*$'))",
        "has(disk.model) ? disk.rotational : !disk.rotational",
        "double(disk.size) / 1e9 > .5 && int(disk.size) > -9223372036854775808 && 0xFFu < 3U",
        "{'sda': 1, 'sdb': 2}['sda'] == 1 && [1, 'a', 2.0][0] == 1 && [] == []",
        "type(disk.size) == uint && timestamp('2026-01-01T00:00:00Z').getFullYear() - 26 == 2000",
        "disk.size > 100u && !!!disk.cdrom && --disk.size != 1u",
        "disk == null || dyn(disk.size) > 5 || dyn(1)",
        "disk.symlinks.exists(s, disk.size > 1u) && disk.size > 1u",
        "--1 == 1 && !!system_disk && .disk.size != 0u",
        "disk.symlinks.map(s, s != '', s + 'x') == ['x',]",
    ] {
        assert_eq!(validate(text), None, "{text}");
    }
}

#[test]
fn an_error_contains_its_position() {
    for (text, want) in [
        (
            "(disk.size > 1u",
            "at character 1: this \"(\" is not closed",
        ),
        (
            "disk.model == \"a && !system_disk",
            "at character 15: this quote is not closed",
        ),
        ("[disk)] !system_disk", "at character 6: unexpected \")\""),
        (
            "disk.size >",
            "at character 12: unexpected end of the expression",
        ),
        (
            "disk.sise > 1u",
            "at character 6: a disk has no field \"sise\", only size, io_size,",
        ),
        (
            "disc.size > 1u",
            "at character 1: unknown name \"disc\"; use disk, system_disk or the units KiB,",
        ),
        (
            "disk.size",
            "returns uint, but must return true or false; compare it",
        ),
        (
            "disk.size == 100 * 1000",
            "at character 11: \"==\" cannot be applied to uint and int: sizes are uint, so write a number as 100u",
        ),
        (
            "disk.size > 100 || disk.symlinks.all(s, 1 < 2u)",
            "at character 11: \">\" cannot be applied to uint and int: sizes",
        ),
        (
            "disk.size = 1u",
            "at character 11: \"=\" is not an operator: use ==",
        ),
        (
            "system_disk & disk.cdrom",
            "at character 13: \"&\" is not an operator: use &&",
        ),
        (
            "disk.size > 1u && disk.model",
            "at character 16: \"&&\" cannot be applied to bool and string",
        ),
        (
            "disk.model.startswith('a')",
            "at character 12: there is no function \"startswith\"",
        ),
        (
            "disk.model.startsWith(1)",
            "at character 12: startsWith() on string does not accept int",
        ),
        (
            "!disk.size",
            "at character 1: \"!\" cannot be applied to uint",
        ),
        ("has(disk)", "at character 5: has() requires a field"),
        (
            "disk.size.all(x, true)",
            "at character 1: all() requires a list, but this has type uint",
        ),
        (
            "disk.symlinks.all(x, x)",
            "at character 22: this has type string, but must be true or false",
        ),
        (
            "disk.model.matches('\\d')",
            "at character 21: invalid escape sequence",
        ),
        (
            "disk.size > 18446744073709551616u",
            "at character 13: the number is too large",
        ),
        (
            "disk.größe > 1u",
            "at character 8: unexpected character 'ö'",
        ),
        (
            "'ä' == 1",
            "at character 5: \"==\" cannot be applied to string and int",
        ),
        ("", "at character 1: unexpected end of the expression"),
        (
            "// nothing",
            "at character 11: unexpected end of the expression",
        ),
    ] {
        let message = validate(text).unwrap_or_default();
        assert!(message.starts_with(want), "{text}: {message}");
    }
}

/// The longest expression that the CRD accepts, nested in every way, on half of the stack of a worker thread.
#[test]
fn nothing_that_fits_into_the_field_overflows_the_stack() {
    let most = 1024;
    let within = |open: &str, inner: &str, close: &str, times: usize| {
        format!("{}{inner}{}", open.repeat(times), close.repeat(times))
    };
    let mut texts = vec![
        within("(", "true", ")", NESTED - 1),
        within("(", "true", ")", NESTED),
        within("[", "1", "]", 500),
        within("{1:", "1", "}", 200),
        within("size(", "''", ")", 170),
        within("true?true:", "true", "", 100),
        within("(true||true&&1==1+1*", "1", ")", 50),
        within("[1].all(x,", "true", ")", 80),
        within("-(", "1", ")", 300),
    ];
    let signs = [
        "(", "[", "{", "!", "-", "a.", "1+", "1?", "a(", "a[", "{1:", "'", "!(", "-[", "a.all(x,",
        "true&&(",
    ];
    texts.extend(signs.map(|sign| sign.repeat(most / sign.len())));
    let builder = std::thread::Builder::new().stack_size(1024 * 1024);
    let results =
        builder.spawn(move || texts.iter().map(|text| validate(text)).collect::<Vec<_>>());
    let results = results.expect("a thread").join().expect("no overflow");
    assert_eq!(results[0], None);
    let deep = results[1].as_deref().unwrap_or_default();
    assert!(deep.contains("more than 250 nested expressions"), "{deep}");
    let rest = &results[9..];
    assert!(rest.iter().all(Option::is_some), "{rest:?}");
}

/// Each macro doubles the type of its element.
#[test]
fn types_do_not_grow_without_end() {
    let levels = "abcdefghijklmnopqrstuvwxyz".repeat(3);
    let mut text = "[1].all(z,".to_owned();
    let mut last = 'z';
    for name in levels.chars().take(60) {
        text = format!("{text}[{{{last}:{last}}}].all({name},");
        last = name;
    }
    text = format!("{text}true{}", ")".repeat(61));
    assert!(text.len() <= 1024);
    assert_eq!(validate(&text), None);
}

proptest::proptest! {
    /// Random input causes neither a panic nor an endless loop.
    #[test]
    fn random_input_is_handled(text in "\\PC{0,80}", words in proptest::collection::vec(proptest::sample::select(vec![
        "disk", ".", "size", "(", ")", "[", "]", "{", "}", "'", "\"", "\\", "r'", "1", "1u", "0x", "e", "==", "&&", "!", "-", "?", ":", ",", " ", "ä",
        "all", "x", "in", "has", "\n", "//", "google", "true",
    ]), 0..60)) {
        validate(&text);
        validate(&words.concat());
    }
}
