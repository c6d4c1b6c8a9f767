<?xml version="1.0" encoding="UTF-8"?>
<Response>
  <Start><Stream url="ws://app/" name="a" track="both_tracks"><Parameter name="b" value="&amp;"/></Stream></Start>
  <Start><Recording recordingStatusCallback="/r"/></Start>
  <Say voice="alice" language="de-DE" loop="2">&#252;<break/><![CDATA[a]]></Say>
  <Gather input="dtmf speech" numDigits="2" finishOnKey="#"><Play>file:a.wav</Play><Pause length="1"/></Gather>
  <Connect><Stream url="/ws"/></Connect>
  <Stop><Stream name="a"/></Stop>
  <Record maxLength="5" sendTo="/m"/>
  <Dial callerId="+1" record="true"><Number>+2</Number><Sip>sip:3@pbx</Sip></Dial>
  <Play digits="1w#"/><Redirect method="GET">/</Redirect><Reject/><Hangup/>
</Response>
