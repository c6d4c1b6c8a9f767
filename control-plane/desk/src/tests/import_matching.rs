//! Which stored person a row of contacts updates.

use serde_json::{Value, json};

use super::contacts::import;
use super::site::{OTHER_PHONE, PHONE, Site};

on_both!(
    a_row_gives_its_number_to_the_contact_who_has_only_its_address,
    a_shared_address_joins_no_two_people,
    a_row_changes_what_a_merged_person_shows,
);

const MOBILE: &str = "+4915112345678";

impl Site {
    async fn shown(&self, id: &str) -> Value {
        self.api.get(&format!("/v1/contacts/{id}")).await["profile"].take()
    }
}

async fn a_row_gives_its_number_to_the_contact_who_has_only_its_address(site: Site) {
    let ann = site.contact(json!({ "name": "ann r.", "emails": ["ann@work.example"] })).await;
    let file =
        format!("name,email,email 2,phone\nAnn Roe,ann@example.com,ANN@work.example,{PHONE}");
    for options in ["dry_run=true", "", ""] {
        let result = import(&site, options, file.as_str()).await.ok();
        assert_eq!(
            json!([result["created"], result["updated"], result["notes"]]),
            json!([0, 1, []])
        );
    }
    let profile = site.shown(&ann).await;
    assert_eq!(json!([profile["name"], profile["phones"]]), json!(["Ann Roe", [PHONE]]));

    let bob = site.contact(json!({ "emails": ["bob@example.com"] })).await;
    site.campaign("a", "hours = '0-24'", &format!("email,phone\nbob@example.com,{MOBILE}")).await;
    assert_eq!(site.rows("lead").await[0]["contact_id"], bob);

    let result =
        import(&site, "", format!("email,phone\nann@example.com,{OTHER_PHONE}")).await.ok();
    assert!(
        result["created"] == 1 && result["notes"].to_string().contains("under Duplicates"),
        "{result}"
    );
}

async fn a_shared_address_joins_no_two_people(site: Site) {
    let bob = site.contact(json!({ "name": "Roe, Bob", "emails": ["info@example.com"] })).await;
    let nameless = site.contact(json!({ "emails": ["shop@example.com"] })).await;
    let parent = site.contact(json!({ "name": "Parent", "emails": ["home@example.com"] })).await;
    let child = json!({ "profile": { "emails": ["child@example.com"] }, "is_minor": true });
    site.api.send("POST /v1/contacts", child).await.ok();
    let file = "name,email,phone,minor\n\
        Ann Roe,info@example.com,+4915112345671,\nBob Roe,info@example.com,+4915112345672,\n\
        Cy,shop@example.com,+4915112345673,\nDi,shop@example.com,+4915112345674,\n\
        Ed,home@example.com,+4915112345675,yes\nFay,child@example.com,+4915112345676,";
    let result = import(&site, "", file).await.ok();
    assert_eq!(json!([result["created"], result["updated"]]), json!([4, 2]));
    for (id, phones) in [
        (bob, json!(["+4915112345672"])),
        (nameless, json!(["+4915112345673"])),
        (parent, json!([])),
    ] {
        assert_eq!(site.shown(&id).await["phones"], phones);
    }
    assert_eq!(import(&site, "", file).await.ok()["updated"], 6);
}

async fn a_row_changes_what_a_merged_person_shows(site: Site) {
    let root = json!({ "name": "Ann Roe", "company": "Old", "phones": [PHONE], "fields": { "plan": "a" } });
    let middle = json!({ "language": "fr", "is_vip": true, "emails": ["ann@example.com"] });
    let last = json!({ "name": "A.", "phones": [OTHER_PHONE] });
    let [root, middle, last] =
        [site.contact(root).await, site.contact(middle).await, site.contact(last).await];
    for (id, into) in [(&last, &middle), (&middle, &root)] {
        site.api.send(&format!("POST /v1/contacts/{id}/merge"), json!({ "into": into })).await.ok();
    }
    let file =
        format!("first name,company,language,vip,plan,phone\nAnnie,New,de,no,b,{OTHER_PHONE}");
    assert_eq!(import(&site, "", file).await.ok()["updated"], 1);
    let shown = site.shown(&root).await;
    assert_eq!(
        json!([
            shown["name"],
            shown["company"],
            shown["language"],
            shown["is_vip"],
            shown["fields"]
        ]),
        json!(["Ann Roe", "New", "de", false, { "plan": "b" }])
    );

    let file = format!("name,phone,home phone,mobile\nAnn Doe,{OTHER_PHONE},{PHONE},{MOBILE}");
    assert_eq!(import(&site, "", file).await.ok()["updated"], 1);
    assert_eq!(site.shown(&root).await["name"], "Ann Doe");
    site.api.ask(&format!("POST /v1/contacts/{last}/unmerge")).await.ok();
    assert_eq!(site.shown(&root).await["phones"], json!([PHONE]));
    let own = site.shown(&last).await;
    assert_eq!(json!([own["company"], own["phones"]]), json!(["New", [OTHER_PHONE, MOBILE]]));
}
