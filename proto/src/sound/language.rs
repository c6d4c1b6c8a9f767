//! The languages and voices of TwiML, and what speech engines call them.

/// Amazon Polly's voices, except those for American English, which is the default.
const POLLY_VOICES: [(&str, &str); 40] = [
    ("ar-AE", "Hala Zayd"),
    ("arb", "Zeina"),
    ("ca-ES", "Arlet"),
    ("cmn-CN", "Zhiyu"),
    ("cs-CZ", "Jitka"),
    ("cy-GB", "Gwyneth"),
    ("da-DK", "Mads Naja Sofie"),
    ("de-AT", "Hannah"),
    ("de-CH", "Sabrina"),
    ("de-DE", "Daniel Hans Lennart Marlene Vicki"),
    ("en-AU", "Nicole Olivia Russell"),
    ("en-GB", "Amy Arthur Brian Emma"),
    ("en-GB-WLS", "Geraint"),
    ("en-IE", "Niamh"),
    ("en-IN", "Aditi Kajal Raveena"),
    ("en-NZ", "Aria"),
    ("en-SG", "Jasmine"),
    ("en-ZA", "Ayanda"),
    ("es-ES", "Alba Conchita Enrique Lucia Raul Sergio"),
    ("es-MX", "Andres Andrés Mia"),
    ("es-US", "Lupe Miguel Pedro Penelope Penélope"),
    ("fi-FI", "Suvi"),
    ("fr-BE", "Isabelle"),
    ("fr-CA", "Chantal Gabrielle Liam"),
    ("fr-FR", "Ambre Celine Céline Florian Lea Léa Mathieu Remi Rémi"),
    ("is-IS", "Dora Dóra Karl"),
    ("it-IT", "Adriano Beatrice Bianca Carla Giorgio Lorenzo"),
    ("ja-JP", "Kazuha Mizuki Takumi Tomoko"),
    ("ko-KR", "Jihye Seoyeon"),
    ("nb-NO", "Ida Liv"),
    ("nl-BE", "Lisa"),
    ("nl-NL", "Laura Lotte Ruben"),
    ("pl-PL", "Ewa Jacek Jan Maja Ola"),
    ("pt-BR", "Camila Ricardo Thiago Vitoria Vitória"),
    ("pt-PT", "Cristiano Ines Inês"),
    ("ro-RO", "Carmen"),
    ("ru-RU", "Maxim Tatyana"),
    ("sv-SE", "Astrid Elin"),
    ("tr-TR", "Burcu Filiz"),
    ("yue-CN", "Hiujin"),
];

/// Returns the language of a voice such as `Polly.Vicki-Neural` or `Google.es-ES-Standard-A`.
pub fn of_voice(voice: &str) -> Option<&str> {
    let (provider, name) = voice.split_once('.')?;
    if provider.eq_ignore_ascii_case("Google") {
        let (end, _) = name.match_indices('-').nth(1)?;
        // It becomes an argument of a command.
        return name.get(..end).filter(|tag| tag.starts_with(|c: char| c.is_ascii_alphabetic()));
    }
    let name = name.split('-').next().filter(|_| provider.eq_ignore_ascii_case("Polly"))?;
    let has_it = |names: &str| names.split(' ').any(|known| known.eq_ignore_ascii_case(name));
    POLLY_VOICES.into_iter().find(|(_, names)| has_it(names)).map(|(language, _)| language)
}

/// Returns the primary subtag: `de` for `de-CH`.
pub fn primary(language: &str) -> String {
    language.split(['-', '_']).next().unwrap_or_default().to_lowercase()
}

/// Returns the voice of espeak-ng for a language, or for the one that is spelled most alike.
pub fn for_espeak(language: &str) -> String {
    match primary(language).as_str() {
        "zh" if language.eq_ignore_ascii_case("zh-HK") => "yue",
        "arb" => "ar",
        "fil" | "tl" | "in" => "id",
        "gl" => "es",
        "iw" => "he",
        "nn" => "nb",
        same => same,
    }
    .to_owned()
}

/// Returns Whisper's code for a language. It is empty where the server is to detect the language.
pub fn for_whisper(language: &str) -> String {
    match primary(language).as_str() {
        "arb" => "ar",
        "auto" | "multi" => "",
        // Only the newest models have a code for Cantonese.
        "cmn" | "yue" => "zh",
        "fil" => "tl",
        "in" => "id",
        "iw" => "he",
        "jv" => "jw",
        "nb" => "no",
        same => same,
    }
    .to_owned()
}
