// Arabic, model-translated.
import type { LauncherWords, Words } from "./en";

export const arLauncher: LauncherWords = {
  chat: "المحادثة",
  close: "إغلاق المحادثة",
  news: "رسائل جديدة",
};

export const ar: Words = {
  message: "اكتب رسالة",
  send: "إرسال",
  attach: "إرفاق ملف",
  assistant: "المساعد الآلي",
  offline: "لا يوجد اتصال. جارٍ إعادة المحاولة.",
  large: "يجب ألا يتجاوز الملف 10 ميغابايت.",
  expired: "أعد تحميل الصفحة للمتابعة.",
  refused: "تعذّر إرسال هذه الرسالة.",
  sound: "الصوت",
  newChat: "اكتب لبدء محادثة جديدة",
  waiting: "سنكون معك بعد قليل.",
  usualWait: (time) => `مدة الانتظار نحو ${time}.`,
  busy: "الانتظار أطول من المعتاد.",
  closed: "نحن خارج ساعات العمل الآن.",
  leaveMessage: "اترك رسالة وسنرد عند عودتنا.",
  willReply: "سنرد عند عودتنا.",
  leaveAddress: "اترك عنوانك وسنرد بالبريد الإلكتروني.",
  back: (day, time) => `نعود ${day} الساعة ${time}`,
  hours: "ساعات العمل",
  timeZone: "بتوقيتك المحلي",
  closedDay: "مغلق",
  name: "الاسم",
  optionalName: "الاسم (اختياري)",
  address: "البريد الإلكتروني",
  purpose: "نستخدمه للرد عليك.",
  start: "بدء المحادثة",
  replyByMail: "أريد الرد بالبريد الإلكتروني",
  willMail: (email) => `إذا غادرت فسنرد على ${email}.`,
  change: "تغيير",
  wrongAddress: "تعذّر حفظ هذا العنوان.",
  joined: (name) => `انضم ${name}`,
  typing: "جارٍ كتابة الرد",
  ended: "انتهت المحادثة",
};
