use super::*;

fn parse(xml: &str) -> Result<Document, Fault> {
    Document::parse(xml, "https://app.example/ivr/start?a=1".parse().ok().as_ref())
}

fn verbs(xml: &str) -> Result<Document, Fault> {
    parse(&format!("<Response>{xml}</Response>"))
}

#[test]
fn what_tools_write_means_the_same_as_the_plain_form() {
    for (written, plain) in [
        (
            "<Say>\r\n  A &amp;\n <![CDATA[<B>]]> &#252;&#xFC;<!-- c --></Say>",
            "<Say>A &amp; &lt;B> üü</Say>",
        ),
        (
            "<Say>Code<break time='1s'/><say-as interpret-as='digits'>42</say-as><sub alias='now'>n</sub></Say>",
            "<Say>Code , 4 2 now</Say>",
        ),
        (
            "<Gather method='get' actionOnEmptyResult='True' numDigits=''></Gather>",
            "<Gather method='GET' actionOnEmptyResult='true' action='start?a=1'/>",
        ),
        ("<Gather input='speech, DTMF'/>", "<Gather input='dtmf speech'/>"),
        (
            "<Redirect> ../b?x=1&amp;y=2 </Redirect>",
            "<Redirect>https://app.example/b?x=1&amp;y=2</Redirect>",
        ),
        ("<Redirect/>", "<Redirect>start?a=1</Redirect>"),
        (
            "<Dial hangupOnStar='false'> +1 (202) 555-0123 </Dial>",
            "<Dial><Number>+12025550123</Number></Dial>",
        ),
        (
            "<Dial><Sip>sip:+49301@pbx;transport=tls</Sip></Dial>",
            "<Dial><Sip>sip:+49301@pbx</Sip></Dial>",
        ),
        (
            "<Connect><Stream url='/ws'/></Connect>",
            "<Connect><Stream url='wss://app.example/ws'/></Connect>",
        ),
        ("<Pause length='1.0'/><Say/>", "<Pause/><Pause length='0'/>"),
    ] {
        let dressed = format!(
            "\u{feff}\n<?xml version=\"1.0\"?>\n<Response xmlns='urn:x'>\n{written}\n</Response>\n"
        );
        assert_eq!(parse(&dressed).unwrap().verbs, verbs(plain).unwrap().verbs, "{written}");
    }
    assert_eq!(verbs("<Gather enhanced='true' speechModel='phone_call'/>").unwrap().ignored, 2);
}

#[test]
fn hints_without_effect_are_accepted() {
    let capped = format!("<Play digits='{}'/>", "12345".repeat(819));
    for (written, plain) in [
        ("<Dial record='true' trim='trim-silence'>1</Dial>", "<Dial record='true'>1</Dial>"),
        ("<Dial statusCallbackEvent='ringing' referMethod='GET'>1</Dial>", "<Dial>1</Dial>"),
        (
            "<Dial><Number callReason='a' statusCallbackEvent='busy' method='PUT'>1</Number></Dial>",
            "<Dial>1</Dial>",
        ),
        ("<Record transcribe='true' trim='yes' channels='dual'/>", "<Record/>"),
        ("<Record recordingStatusCallbackEvent='done'/>", "<Record/>"),
        ("<Say statusCallbackMethod='GET' debug='true'>a</Say>", "<Say>a</Say>"),
        ("<Pause loop='2'/>", "<Pause/>"),
        ("<Play digits='12345' loop='0'/>", &capped),
    ] {
        assert_eq!(verbs(written).unwrap().verbs, verbs(plain).unwrap().verbs, "{written}");
    }
    assert!(verbs("<Dial ringTone='xx'>1</Dial>").is_ok());
}

#[test]
fn a_mistake_is_named_with_its_place() {
    for (xml, expected) in [
        ("\n<Pause/>\n  <Sms>a</Sms>", "bad_document: line 3, column 3: <Sms> is not supported"),
        ("<Say>a", "bad_xml: line 1, column 17"),
        ("<Say>&nbsp;</Say>", "XML has no &nbsp;"),
        ("<Gather action='/a?b&c'/>", "<Gather> action: write & as &amp;"),
        ("<Gather numdigits='1'/>", "the attribute numdigits"),
        ("<Gather numDigits='0'/>", "from 1 to 128"),
        ("<Gather timeout='NaN'/>", "write seconds"),
        ("<Gather><Dial>1</Dial></Gather>", "<Dial> is not allowed in <Gather>"),
        ("<Hangup><Say>a</Say></Hangup>", "<Say> is not allowed in <Hangup>"),
        ("<Dial><Number sendDigits='1x'>1</Number></Dial>", "sendDigits may only have"),
        ("<Dial statusCallback='/a'>1</Dial>", "put it on <Number>"),
        ("<Dial><Sip>sip:a%0D%0Ab@pbx</Sip></Dial>", "a name of letters"),
        ("<Dial><Sip>sip:00882123456789~p@pbx</Sip></Dial>", "a name of letters"),
        ("<Dial><Sip>sip:a@pbx?X-A=b%0D%0AFrom:c</Sip></Dial>", "on one line"),
        ("<Dial><Sip>sip:a@pbx?Remote-Party-ID=b</Sip></Dial>", "only have the headers X-"),
        ("<Dial><Queue>a</Queue></Dial>", "cannot be dialled"),
        ("<Dial><Client>a@b</Client></Dial>", "<Client> needs a user name"),
        ("<Dial><Client>a<Parameter name='b: c'/></Client></Dial>", "needs a name of letters"),
        ("<Dial><Client>a<Parameter name='b' value='&#10;'/></Client></Dial>", "on one line"),
        ("<Dial/>", "from 1 to 10"),
        ("<Dial callerId='1&#13;&#10;X: y'>1</Dial>", "telephone number"),
        ("<Play>file:../key</Play>", "in the prompts directory"),
        ("<Play>file:///key</Play>", "in the prompts directory"),
        ("<Play>FILE:///key</Play>", "begins with file:"),
        ("<Redirect>menu:/</Redirect>", "begins with menu:"),
        ("<Say language='--path'>a</Say>", "language must be a name"),
        ("<Connect><Stream url='/' track='both_tracks'/></Connect>", "inbound_track only"),
        ("Hello", "put it in <Say>"),
        (&"<Pause/>".repeat(101), "too_large: the document has more than 100 verbs"),
        (&" ".repeat(17 << 10), "too_large: the document has more than 16 KiB"),
        (&"<Say>".repeat(3000), "nest too deeply"),
    ] {
        let error_text = verbs(xml).unwrap_err().to_string();
        assert!(error_text.contains(expected), "{expected}: {error_text}");
    }
    for xml in [
        "",
        "{}",
        "<Response>",
        "<Response/><Response/>",
        "<!DOCTYPE a [<!ENTITY b 'c'>]><Response/>",
    ] {
        assert_eq!(parse(xml).unwrap_err().reason, Reason::BadXml, "{xml}");
    }
}

#[test]
fn a_bad_task_is_refused_by_its_key() {
    let large = format!(r#"{{"data":"{}"}}"#, "x".repeat(2047));
    let deep = format!(r#"{{"data":{}{}}}"#, "[".repeat(33), "]".repeat(33));
    for (json, expected) in [
        ("{language: de}", "<Task> needs a JSON object: key must be a string"),
        ("[]", "<Task> needs a JSON object"),
        (r#"{"requires":["gdpr"]}"#, "unknown key \"requires\""),
        (r#"{"require":"gdpr"}"#, "require must be a list"),
        (r#"{"priority_s":-1}"#, "priority_s must be seconds"),
        (r#"{"agent":"a@b"}"#, "agent must be a user name"),
        (&large, "data must be at most 2 KiB"),
        (&deep, "32 levels"),
    ] {
        let fault = verbs(&format!("<Enqueue>a<Task>{json}</Task></Enqueue>")).unwrap_err();
        assert!(fault.detail.contains(expected), "{expected}: {fault}");
    }
    assert!(verbs("<Enqueue/>").unwrap_err().detail.contains("needs the name of a queue"));
    let empty = r#"<Enqueue>a<Task>{"language":"","last_agent":null}</Task></Enqueue>"#;
    assert_eq!(verbs(empty), verbs("<Enqueue>a</Enqueue>"));
}

proptest::proptest! {
    #[test]
    fn no_task_causes_a_panic(json in r#"\{("(data|require|agent|priority_s)":[\[\]{}"a-c0-9,:-]{0,9},?){0,3}\}"#) {
        let _ = verbs(&format!("<Enqueue>a<Task>{json}</Task></Enqueue>"));
    }
}
