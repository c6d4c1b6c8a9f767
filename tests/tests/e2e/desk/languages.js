// Runs before the page's own code. It turns Chinese into a pseudo-language, whose letters are
// ｆｕｌｌ ｗｉｄｔｈ, so that any word in ASCII has not come from a catalogue.
(() => {
  if (location.protocol === "data:") return;
  localStorage.setItem("language", "zh");
  const widen = (text) =>
    text.replace(/`\w+`|[A-Za-z]/g, (it) =>
      it.length > 1 ? it : String.fromCharCode(it.charCodeAt(0) + 0xfee0),
    );
  for (const name of ["zh", "zh-admin"])
    import(`${location.origin}/catalogues/${name}`).then(({ catalogue }) => {
      for (const key of Object.keys(catalogue)) catalogue[key] = widen(key.split("|")[0]);
    });

  const REFUSALS_MIN = 40;
  let pending = 0;
  let refusals = 0;
  const send = fetch;
  globalThis.fetch = async (url, options) => {
    pending++;
    try {
      const response = await send(url, options);
      await response.clone().arrayBuffer();
      if (response.status === 400 || response.status === 409) refusals++;
      if (url !== "/catalogues/zh.json") return response;
      const entries = Object.entries(await response.json());
      return Response.json(Object.fromEntries(entries.map(([key, text]) => [key, widen(text)])));
    } finally {
      pending--;
    }
  };

  async function settle() {
    for (let quiet = 0; quiet < 3; ) {
      await new Promise((done) => setTimeout(done, 12));
      quiet = pending > 0 || document.querySelector(".skeleton") ? 0 : quiet + 1;
    }
  }

  /** Code, and what users and presets have written for customers. */
  const DATA = "script, code, pre, kbd, textarea, .mono, .chip, [data-step] bdi";
  /** Addresses, paths, keys and values in quotes. */
  const IDENTIFIER = /"[^"]*"|[\w+-]*[\w\]][._/@:=[][\w./@:=[\]#?&%+-]*\w|\w*\d\w*/g;
  /** Names of products, and the ids of this test's objects. */
  const NAMES = new Set(
    `Voxmesh Desk SQLite WhatsApp Messenger Instagram Telegram Twilio Kannel Shopify Salesforce
    Tryton OpenAPI Chrome Linux English Bahasa Indonesia Deutsch Espa Fran ais Portugu acme
    acme-line support web mail test you`.split(/\s+/),
  );
  const WORD = /acme-line|[A-Za-z][a-z]{2,}[A-Za-z]*/g;
  const found = new Map();

  function scan() {
    const note = (element, text) => {
      const words = text?.replace(IDENTIFIER, " ").match(WORD) ?? [];
      if (words.some((word) => !NAMES.has(word)) && !element.closest(DATA) && !found.has(text))
        found.set(text, `${location.pathname}${location.search} <${element.localName}> ${text}`);
    };
    note(document.body, document.title);
    for (const element of document.body.querySelectorAll("*")) {
      // No catalogue loads without scripts, so it has a paragraph for each language.
      if (element.localName === "noscript" && element.textContent.includes('lang="zh"')) continue;
      for (const name of ["aria-label", "title", "alt"]) note(element, element.getAttribute(name));
      for (const node of element.childNodes) if (node instanceof Text) note(element, node.data);
    }
  }

  /** Submits a form as it is, with wrong texts, and with wrong numbers too. */
  async function provoke(formSelector, values) {
    for (const [selector, value] of values) {
      // A new object's editor is replaced once it is saved.
      const form = document.querySelector(formSelector);
      if (!form) return;
      form.noValidate = true;
      for (const input of form.querySelectorAll(selector)) {
        input.value = value;
        input.dispatchEvent(new Event("input", { bubbles: true }));
      }
      await new Promise((done) => setTimeout(done));
      if (!form.isConnected) return;
      form.querySelector("[type=submit], footer .primary")?.click();
      await settle();
      scan();
    }
  }

  let texts = 0;
  /** Each differs, or a name would be refused as taken before the server sees its form. */
  const wrongTexts = () => [
    "input.input:is(:not([type]), [type=text], [type=email], [type=tel], [type=password])",
    `\u0001${String.fromCodePoint(0x4e00 + texts++).repeat(300)}`,
  ];
  const NUMBERS = ["[type=number]", "-1"];

  async function go(path) {
    history.pushState(null, "", path);
    dispatchEvent(new PopStateEvent("popstate"));
    await settle();
  }

  /** Clicks each button that may open a dialog, once for each text. */
  async function openDialogs(path) {
    const skipped = ["Log out", "Test call", "Make a test call", "Hide", "Skip"].map(widen);
    const clicked = new Set(skipped);
    for (;;) {
      const buttons = document.querySelectorAll("main button.button:enabled:not([type=submit])");
      const button = [...buttons].find((it) => it.innerText && !clicked.has(it.innerText.trim()));
      if (!button) return;
      clicked.add(button.innerText.trim());
      button.click();
      await settle();
      scan();
      await provoke("dialog form:has(.input):not(:has(.destructive))", [wrongTexts()]);
      document.querySelector("dialog")?.close();
      if (location.pathname + location.search !== path) await go(path);
    }
  }

  /** Returns the links of the page. */
  async function visit(path) {
    await go(path);
    scan();
    const links = [...document.querySelectorAll("a[href^='/']:not([download], [target])")];
    if (document.querySelector(".editor-form")) await provoke(".editor-form", [wrongTexts(), NUMBERS]);
    else await openDialogs(path);
    return links.map((it) => it.getAttribute("href"));
  }

  /** What makes a link lead to another page or form, rather than to another record or filter. */
  function kindOf(link) {
    const { pathname, search } = new URL(link, location.origin);
    return pathname.replace(/\/[^/]*\d[^/]*/g, "/ID") + (/[?&](new|edit)=[^&]*/.exec(search)?.[0] ?? "");
  }

  const waiting = [];
  const visited = new Set();

  async function visitNext() {
    const link = waiting.pop();
    if (link && !/^\/(v1|manual|auth|help)\b/.test(link) && !visited.has(kindOf(link))) {
      visited.add(kindOf(link));
      waiting.push(...(await visit(link)));
    }
    return waiting.length > 0;
  }

  async function store(method, path, body) {
    const headers = { "content-type": "application/json" };
    const response = await send(`/v1/${path}`, { method, headers, body: JSON.stringify(body) });
    if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
    return (await response.json()).id;
  }

  async function prepare(routes, secret) {
    const profile = { name: "王伟", phones: ["+493023125001"] };
    const contact_id = await store("POST", "contacts", { profile });
    await store("POST", "cases", { contact_id, type: "repair", subject: "台灯" });
    const servers = "imap = 'imaps://127.0.0.1:1'\nsmtp = 'smtps://127.0.0.1:1'";
    for (const [name, keys] of Object.entries({
      web: "kind = 'chat'\ntitle = '商店'\norigins = []",
      mail: `kind = 'email'\naddress = 'a@example.com'\n${servers}`,
    }))
      await store("PUT", `documents/channel/${name}`, { text: `${keys}\nqueue = 'support'`, secret });
    const text = "time_zone = 'UTC'\nhours = 'mon-fri 9-17'";
    await store("PUT", "telephony/calendar/web", { text, version: "" });
    // The page of a record comes last, if no link has led to it, and then finds none.
    const ofRecords = routes.filter((it) => it.endsWith("/ID"));
    waiting.push(...ofRecords.map((it) => it.replace("/ID", "/0")));
    waiting.push(...routes.filter((it) => !ofRecords.includes(it)));
  }

  function faults() {
    const few = refusals < REFUSALS_MIN ? [`only ${refusals} requests were refused`] : [];
    return [...found.values(), ...few];
  }

  globalThis.pseudo = { prepare, visitNext, faults };
})();
