/*! Generated from control-plane/desk/web by `npm run build`. Do not edit. */
var o={chat:"在线客服",close:"关闭对话",news:"新消息"},a={message:"输入消息",send:"发送",attach:"添加文件",assistant:"自动助手",offline:"连接中断，正在重试。",large:"文件不能超过 10 MB。",type:"无法发送此类型的文件。",expired:"请刷新页面后继续。",tooLong:(e,s)=>`文本有 ${e} 个字符，请缩短到 ${s} 个以内。`,refused:"这条消息未能发送。",sound:"提示音",newChat:"输入消息以开始新对话",waiting:"我们马上为您服务。",
usualWait:e=>`预计等待${e}。`,busy:"等待时间比平时长。",closed:"现在是非工作时间。",leaveMessage:"请留言，我们上班后会回复您。",willReply:"我们上班后会回复您。",leaveAddress:"请留下邮箱，我们会通过邮件回复您。",back:(e,s)=>`${e} ${s} 恢复服务`,hours:"工作时间",timeZone:"按您的时区",closedDay:"休息",name:"姓名",optionalName:"姓名（选填）",address:"电子邮箱",purpose:"我们用它来回复您。",start:"开始对话",
replyByMail:"通过邮件回复我",willMail:e=>`如果您离开，我们会回复到 ${e}。`,change:"修改",wrongAddress:"未能保存这个邮箱。",joined:e=>`${e} 已加入`,typing:"正在输入",ended:"对话已结束",help:"帮助中心",greeting:`您好，
有什么可以帮您？`,chatWithUs:"联系在线客服",usualReply:e=>`我们通常在${e}内回复`,nobody:"目前没有客服在线。",person:"转人工客服"};export{o as launcher,a as words};
