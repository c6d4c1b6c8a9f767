import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { formFields } from "../src/features/settings/form/shape";
import { reword } from "../src/features/settings/form/wording";
import { createTranslator } from "../src/platform/language/translator";

const read = (path: string) => JSON.parse(readFileSync(path, "utf8"));
const catalogueOf = (code: string) => read(`control-plane/desk/web/messages/${code}.json`);
const chinese = createTranslator(catalogueOf("zh"), "zh");

test("a text that joins several messages is translated in all its parts", () => {
  for (const [english, shown] of [
    ["database", "数据库"],
    ["provider: it does not answer", "服务商：没有响应"],
    ["line 3: a.b is neither a step nor a variable", "第 3 行：a.b 既不是步骤也不是变量"],
    ["the centre has no queue a: try again", "队列 a 不存在：请重试"],
    ["title must have 1 to 200 characters", "标题：须为 1 到 200 个字符"],
    ["line 3 and 2 more: it has no number", "第 3 行及另外 2 行：没有号码"],
    [
      "line 2: Mobile Phone is left out, because it begins with no country code in use",
      "第 2 行：Mobile Phone 未导入：开头不是有效的国家代码",
    ],
    [
      "not sent: it cannot be reached: Connection refused (os error 111)",
      "未发送：无法访问：连接被拒绝",
    ],
    [
      "line 1: unknown field `a`, expected one of `b`, `c`",
      "第 1 行：未知字段 a，应为 `b`, `c` 之一",
    ],
    [
      "Handover: The bot found no answer.\nActions: store.order: succeeded; store.refund: failed (its time is up)",
      "转人工原因：机器人没有找到答案。\n操作：store.order：成功；store.refund：失败（已超时）",
    ],
  ] as const)
    assert.equal(chinese(english), shown);
});

test("names, and the words of customers and of other servers, stay as they are", () => {
  for (const [english, shown] of [
    ["the centre has no queue files", "队列 files 不存在"],
    ["First question: try again", "最初的问题：“try again”"],
    ["it has bounced: 550 the mailbox is empty", "邮件被退回：“550 the mailbox is empty”"],
    ['the folder "it is empty" cannot be opened', '无法打开文件夹 "it is empty"'],
    ["the queue {1} $& is closed", "队列 {1} $& 已关闭"],
    ["constructor", "constructor"],
    ["failed to connect", "failed to connect"],
    ["the centre has no queue back to school", "队列 back to school 不存在"],
    ["An unknown text: with parts, too", "An unknown text: with parts, too"],
  ] as const)
    assert.equal(chinese(english), shown);
});

test("each message is read by its own template, whatever other templates there are", () => {
  const catalogue: Record<string, string> = catalogueOf("zh");
  const fill = (text: string) => text.replace(/\{(\d)\}/g, "v$1");
  const plain = (text: string) => fill(text).replaceAll("`", "");
  const wrong = Object.entries(catalogue)
    .filter(([english, text]) => !english.includes("\n") && chinese(fill(english)) !== plain(text))
    .map(([english]) => `${english} => ${chinese(fill(english))}`);
  assert.deepEqual(wrong, []);
});

test("a form's error names its fields by their labels", () => {
  const { schemas } = read("docs/reference/desk-forms.json");
  const shown = (form: string, path: string, words: string) =>
    reword({ path, words }, form, formFields(schemas, form, false), (it) => it, chinese).message;
  assert.equal(
    shown("queue", "steps.0.after_s", "steps[0].after_s is 0: give 1 to 9"),
    "当前为 0，请填写 1 到 9",
  );
  assert.equal(
    shown("menu", "steps.a", "step a: it leads back to itself for ever: change next or closed"),
    "它会无限循环回到自身：请修改“Then go to”或“When closed, go to”",
  );
  assert.equal(
    shown(
      "flow",
      "keywords",
      "keywords is empty, so nothing starts this flow: give it keywords, examples or on",
    ),
    "为空，因此该流程不会启动：请设置“Keywords”、“Example questions”或“Begin when”",
  );
});

test("a long line with many separators is translated quickly", () => {
  // CPU time, because this runs beside the build.
  const before = process.cpuUsage();
  chinese("a b: it is empty, ".repeat(110));
  const milliseconds = process.cpuUsage(before).user / 1000;
  assert.ok(milliseconds < 2000, `${milliseconds} ms`);
});
