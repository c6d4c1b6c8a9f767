//! Countries, languages and time zones under the names that other products export.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use proto::numbering;

use crate::table::values::letters;

type Names = LazyLock<BTreeMap<String, String>>;

/// Each entry has a code and its names.
const COUNTRIES: &str = "AT aut österreich autriche, AU aus australien 澳大利亚 澳洲, \
    BE bel belgien belgique belgië bélgica, BR bra brasil brasilien brésil 巴西, CA can kanada 加拿大, \
    CH che schweiz suisse svizzera suiza, CN chn chine 中国 中國 中国大陆 中华人民共和国 中華人民共和國 중국, \
    CZ cze czechia česko tschechien, DE deu ger deutschland allemagne alemania alemanha germania 德国 德國 ドイツ, \
    DK dnk dänemark danmark, ES esp españa spanien espagne 西班牙, FR fra frankreich francia frança 法国 法國 フランス, \
    GB gbr uk greatbritain england scotland wales großbritannien royaumeuni reinounido 英国 英國 イギリス, \
    HK hkg 香港 中国香港 香港特别行政区 香港特別行政區, ID idn 印度尼西亚 印尼, IE irl irland, IN ind indien 印度, \
    IT ita italia italien italie 意大利, JP jpn japon 日本 일본, KR kor korea 한국 대한민국 韩国 韓國 韓国, \
    MO 澳门 澳門 中国澳门, MX mex mexiko mexique 墨西哥, MY mys 马来西亚 馬來西亞, \
    NL nld nederland niederlande holland paysbas 荷兰, PH phl 菲律宾 菲律賓, PL pol polska polen, PT prt, \
    RU rus россия 俄罗斯, SA sau ksa السعودية 沙特 沙特阿拉伯, SE swe sverige schweden, SG sgp singapur 新加坡, \
    TH tha ไทย ประเทศไทย 泰国 泰國, TR tur türkiye türkei 土耳其, TW twn 台湾 台灣 臺灣 中国台湾, \
    AE are uae الإمارات 阿联酋, VN vnm vietnam 越南, \
    US usa unitedstatesofamerica vereinigtestaaten étatsunis estadosunidos eeuu 美国 美國 米国 アメリカ アメリカ合衆国 미국";
const LANGUAGES: &str = "ar arabic العربية, de german deutsch, en english englisch inglés anglais, \
    es spanish español spanisch, fr french français französisch, hi hindi, it italian italiano, \
    ja japanese 日本語, ko korean, nl dutch nederlands, pl polish polski, pt portuguese português, \
    ru russian русский, tr turkish türkçe, zh chinese 中文";
/// The names of Rails, which Zendesk exports, and of Windows, where they are no cities of the IANA.
const TIME_ZONES: &str = "America/New_York easterntimeuscanada easternstandardtime easterntime eastern, \
    America/Chicago centraltimeuscanada centralstandardtime centraltime central, \
    America/Denver mountaintimeuscanada mountainstandardtime mountaintime mountain, \
    America/Los_Angeles pacifictimeuscanada pacificstandardtime pacifictime pacific, \
    America/Halifax atlantictimecanada, America/Phoenix arizona, America/Anchorage alaska, \
    Pacific/Honolulu hawaii, America/Indiana/Indianapolis indianaeast, America/St_Johns newfoundland, \
    America/Regina saskatchewan, America/Sao_Paulo brasilia, America/Mexico_City guadalajara, \
    Europe/London edinburgh gmtstandardtime, Europe/Zurich bern, Europe/Berlin weuropestandardtime, \
    Europe/Paris romancestandardtime, Europe/Moscow stpetersburg, Asia/Dubai abudhabi, \
    Asia/Kolkata newdelhi mumbai chennai indiastandardtime, Asia/Shanghai beijing chinastandardtime, \
    Asia/Tokyo osaka sapporo tokyostandardtime, Pacific/Auckland wellington, Africa/Johannesburg pretoria";

fn read_names(text: &str) -> impl Iterator<Item = (String, String)> + '_ {
    let entries = text.split(", ").filter_map(|entry| entry.split_once(' '));
    entries.flat_map(|(code, names)| names.split(' ').map(|name| (letters(name), code.to_owned())))
}

/// Returns the code of ISO 3166-1.
pub(super) fn find_country(text: &str) -> Option<&'static str> {
    static NAMES: Names = LazyLock::new(|| {
        let plans = numbering::countries().iter().filter(|it| it.iso != numbering::WORLD);
        let plans =
            plans.flat_map(|it| [it.iso, it.name].map(|name| (letters(name), it.iso.into())));
        plans.chain(read_names(COUNTRIES)).collect()
    });
    NAMES.get(&letters(text)).map(String::as_str)
}

/// Returns the tag of a language's name, and other text unchanged.
pub fn convert_language(text: &str) -> &str {
    static NAMES: Names = LazyLock::new(|| read_names(LANGUAGES).collect());
    NAMES.get(&letters(text)).map_or(text, String::as_str)
}

/// Returns the IANA's name for a city or another product's name, and other text unchanged.
pub(super) fn convert_time_zone(text: &str) -> &str {
    static NAMES: Names = LazyLock::new(|| {
        let continents = ["Africa/", "America/", "Asia/", "Australia/", "Europe/", "Pacific/"];
        let zones = jiff::tz::db().available().map(|name| name.to_string());
        let zones = zones.filter(|name| continents.iter().any(|it| name.starts_with(it)));
        let cities = zones.flat_map(|name| {
            let city = letters(name.rsplit('/').next().unwrap_or_default());
            // HubSpot writes america_slash_new_york.
            [(city, name.clone()), (letters(&name.replace('/', "slash")), name)]
        });
        cities.chain(read_names(TIME_ZONES)).collect()
    });
    // Zendesk may put "(GMT-05:00)" first.
    let name = text.strip_prefix('(').and_then(|rest| rest.split_once(')')).map_or(text, |it| it.1);
    NAMES.get(&letters(name)).map_or(text, String::as_str)
}
