use super::*;

const WHOLE: &str = "
current-context: a
contexts: [{name: a, context: {cluster: c, user: u}}]
clusters: [{name: c, cluster: {server: 'https://one.example'}}]
users: [{name: u, user: {token: one}}]
";

/// The cluster and the user that a list of files in /home selects.
fn selected(texts: &[&str]) -> Result<Value, String> {
    let documents = texts.iter().map(|text| parse(text, Path::new("/home")));
    let documents = documents.collect::<Result<Vec<_>, _>>()?.concat();
    let kubeconfig = Kubeconfigs(documents)
        .select(None)
        .map_err(|error| error.to_string())?;
    Ok(json!([
        kubeconfig.clusters[0].cluster,
        kubeconfig.auth_infos[0].auth_info
    ]))
}

#[test]
fn entries_that_are_not_used_need_not_be_complete() {
    let want = Ok(json!([{"server": "https://one.example"}, {"token": "one"}]));
    for other in [
        "",
        "{apiVersion: v1, kind: Config, current-context: '', clusters: null, users: null, preferences: {}}",
        "contexts: [{name: other, context: {cluster: '', user: '', namespace: apps}}]",
        "contexts: [{name: other, context: {namespace: apps}}, {context: {}}, null]",
        "users: [{name: other, user: {auth-provider: {name: oidc, config: null}}}]",
        "users: [{name: other, user: {exec: {interactiveMode: '', env: null}}}]",
        "{kind: '', extensions: [{name: empty}]}",
        "{current-context: b, current-context: a}",
    ] {
        assert_eq!(selected(&[other, WHOLE]), want, "{other}");
        assert_eq!(selected(&[WHOLE, other]), want, "{other}");
    }
}

#[test]
fn the_first_entry_wins_as_a_whole() {
    let first = "users: [{name: u, user: {username: two}}]";
    let want = json!([{"server": "https://one.example"}, {"username": "two"}]);
    assert_eq!(selected(&[first, WHOLE]), Ok(want));
    let defect = selected(&["current-context: b", WHOLE]);
    assert_eq!(defect, Err("has no context \"b\"".to_owned()));
}

#[test]
fn values_mean_what_they_mean_to_kubectl() {
    let server = "https://one.example";
    for (cluster, user, want) in [
        (
            "{server: 'https://one.example', certificate-authority: ca.crt, certificate-authority-data: '', tls-server-name: ''}",
            "{token: '', as: '', client-key: /etc/key, client-certificate-data: \"QUJD\\nREVG\\n\", tokenFile: t}",
            json!([{"server": server, "certificate-authority": "/home/ca.crt"},
                {"client-key": "/etc/key", "client-certificate-data": "QUJDREVG", "tokenFile": "/home/t"}]),
        ),
        (
            "{server: 'one.example:6443', insecure-skip-tls-verify: yes}",
            "{exec: {command: bin/login, args: [-p, 8080, 007, no, ''], env: [{name: A, value: ''}], provideClusterInfo: false}}",
            json!([{"server": "https://one.example:6443", "insecure-skip-tls-verify": true},
                {"exec": {"command": "/home/bin/login", "args": ["-p", "8080", "007", "no", ""],
                    "env": [{"name": "A", "value": ""}], "provideClusterInfo": false}}]),
        ),
        (
            "{server: 'https://one.example', extensions: [{name: e, extension: {port: 1, command: a/b}}, {name: f}]}",
            "{exec: {command: login}}",
            json!([{"server": server, "extensions": [{"name": "e", "extension": {"port": 1, "command": "a/b"}}]},
                {"exec": {"command": "login", "provideClusterInfo": false}}]),
        ),
        (
            "{server: 'http://one.example'}",
            "{token: one}",
            json!([{"server": "http://one.example"}, null]),
        ),
        (
            "{server: 'localhost:8001'}",
            "{token: one}",
            json!([{"server": "http://localhost:8001"}, null]),
        ),
    ] {
        let first = format!(
            "{{clusters: [{{name: c, cluster: {cluster}}}], users: [{{name: u, user: {user}}}]}}"
        );
        assert_eq!(selected(&[&first, WHOLE]), Ok(want), "{first}");
    }
}

#[test]
fn a_defect_is_named_without_its_value() {
    for (first, want) in [
        (
            "clusters: [{name: c}]",
            "has no cluster with a server for context \"a\"",
        ),
        (
            "users: [{name: u, user: {token: [s3cret]}}]",
            "has an invalid field user.token for context \"a\"",
        ),
        ("users: []\ntoken: s3cret: x", " (line 2)"),
    ] {
        assert_eq!(selected(&[first, WHOLE]), Err(want.to_owned()));
    }
}

#[test]
fn missing_files_of_a_list_are_skipped() {
    let folder = tempfile::TempDir::new().expect("a folder");
    for name in ["a", "b"] {
        std::fs::write(folder.path().join(name), format!("current-context: {name}")).expect(name);
    }
    for (names, want) in [
        ("b a", "has no context \"b\""),
        ("a missing", "has no context \"a\""),
        ("missing b a", "has no context \"b\""),
        ("missing gone", "missing cannot be read"),
    ] {
        let files: Vec<_> = names.split(' ').map(|it| folder.path().join(it)).collect();
        let selected = Kubeconfigs::read(&files).and_then(|read| read.select(None));
        let said = selected.expect_err(names).to_string();
        assert!(said.contains(want), "{names}: {said}");
    }
}
