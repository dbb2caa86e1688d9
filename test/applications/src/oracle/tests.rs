#[track_caller]
fn check(plan: &'static str, history: &[&str], expected: &str) {
    let violations = super::judge(&plan.into(), &history.join(";").replace(';', "\n"));
    assert_eq!(Vec::from_iter(violations.keys().copied()).join(" "), expected, "{violations:?}");
}

#[test]
fn faults_of_producers_are_found() {
    let sent = "1 send 0 0; 1 send 1 0; 1 acked 0; 1 acked 1; 1 flushed";
    let stored = "0 stored 0 0 0; 0 stored 1 0 1";
    check("", &[sent, stored], "");
    check("", &[sent, "0 stored 0 0 0"], "loss");
    check("", &[sent, "1 lossy"], "loss");
    check("", &[sent, "1 lossy; 0 disturbed"], "");
    check("", &[sent, "0 stored 1 0 0; 0 stored 0 0 1"], "order");
    check("keys=1", &[sent, "0 stored 0 0 0; 0 stored 1 1 0"], "order");
    check("", &[sent, stored, "0 stored 1 0 2; 0 disturbed"], "");
    check("enable.idempotence=true", &[sent, stored, "0 stored 1 0 2; 0 disturbed"], "duplicate");
    check("", &[sent, "1 aborted 1", stored], "phantom");
    check("", &["1 send 0 0; 1 flushed; 1 failed 0; 1 memory 20000000; 0 hang"], "error flush hang memory");
}

#[test]
fn faults_of_consumers_are_found() {
    let (input, commit) = ("0 input 0 0 0; 0 input 1 0 1", "0 committed 0 2");
    let (serial, concurrent) = ("1 begin 0; 1 end 0; 1 begin 1; 1 end 1", "1 begin 0; 1 begin 1; 1 end 1; 1 end 0");
    check("", &[input, serial, commit], "");
    check("", &[input], "loss");
    check("", &[input, serial], "commit");
    check("", &[input, commit, serial, "0 disturbed"], "commit");
    check("", &[input, serial, "2 begin 1", commit], "duplicate");
    check("", &[input, serial, "1 killed; 2 begin 1", commit], "");
    check("", &[input, serial, commit, "1 killed; 2 begin 1"], "duplicate");
    check("", &[input, "1 hold 0", serial, commit, "1 expelled; 1 begin 7"], "listener membership phantom");
    check("api=process keys=2 limit=2", &[input, concurrent, commit], "");
    check("api=process keys=2 limit=1", &[input, concurrent, commit], "limit");
    check("api=process keys=1 limit=2", &[input, concurrent, commit], "order");
}

#[test]
fn faults_of_former_owners_are_found() {
    let input = "0 disturbed; 0 input 0 0 0; 0 input 1 0 1";
    let takeover = "2 begin 0; 2 end 0; 2 begin 1; 2 end 1; 0 committed 0 2; 0 replaced 1";
    let (plan, held, buffered) = ("role=handover keys=1", "1 begin 0; 1 end 0", "1 begin 1; 1 end 1");
    check(plan, &[input, "1 parked 0", takeover, held], "");
    check(plan, &[input, "1 parked", takeover, held], "stale");
    check(plan, &[input, "1 parked 0", takeover, held, buffered], "stale");
    check(plan, &[input, "1 parked 0", held, buffered, takeover], "");
    check(plan, &[input, "1 parked", takeover, "0 input 2 0 2; 1 begin 2; 1 end 2"], "");
    check(plan, &[input, takeover, "0 committed 0 1"], "commit");
    check("", &["1 send 0 0; 1 accepted 0"], "loss");
}
