"""A bot under pipecat's stock runner. It holds forth at 700 Hz; key 1 interrupts it and makes it echo the
caller; key 2 makes it leave. Beside it runs the proxy for TLS that the runner expects."""

import asyncio
import os
import ssl
import threading

import numpy
from pipecat.frames.frames import EndFrame, InputAudioRawFrame, InputDTMFFrame, OutputAudioRawFrame
from pipecat.pipeline.pipeline import Pipeline
from pipecat.pipeline.worker import PipelineParams, PipelineWorker
from pipecat.processors.frame_processor import FrameProcessor
from pipecat.runner.run import main
from pipecat.runner.utils import parse_telephony_websocket
from pipecat.serializers.twilio import TwilioFrameSerializer
from pipecat.transports.websocket.fastapi import FastAPIWebsocketParams, FastAPIWebsocketTransport
from pipecat.workers.runner import WorkerRunner

SECOND = (8000 * numpy.sin(2 * numpy.pi * 700 * numpy.arange(8000) / 8000)).astype("<i2").tobytes()


class Talker(FrameProcessor):
    has_begun = echoes = False

    async def process_frame(self, frame, direction):
        await super().process_frame(frame, direction)
        if isinstance(frame, InputDTMFFrame) and frame.button.value == "1":
            await self.broadcast_interruption()
            self.echoes = True
        elif isinstance(frame, InputDTMFFrame):
            await self.leave()
        elif not isinstance(frame, InputAudioRawFrame):
            await self.push_frame(frame, direction)
        elif self.echoes:
            await self.push_frame(OutputAudioRawFrame(frame.audio, 8000, 1))
        elif not self.has_begun:
            self.has_begun = True
            for _ in range(180):
                await self.push_frame(OutputAudioRawFrame(SECOND, 8000, 1))


async def bot(arguments):
    provider, call = await parse_telephony_websocket(arguments.websocket)
    assert provider == "twilio"
    # Its own hang-up would be a request to Twilio.
    stays_local = TwilioFrameSerializer.InputParams(auto_hang_up=False)
    serializer = TwilioFrameSerializer(call["stream_id"], call["call_id"], params=stays_local)
    both_ways = FastAPIWebsocketParams(audio_in_enabled=True, audio_out_enabled=True, serializer=serializer)
    transport, talker = FastAPIWebsocketTransport(arguments.websocket, both_ways), Talker()
    rates = PipelineParams(audio_in_sample_rate=8000, audio_out_sample_rate=8000)
    worker = PipelineWorker(Pipeline([transport.input(), talker, transport.output()]), params=rates)
    talker.leave = lambda: worker.queue_frame(EndFrame())
    runner = WorkerRunner(handle_sigint=False)
    await runner.add_workers(worker)
    await runner.run()


async def proxy(host):
    async def pipe(reader, writer):
        while data := await reader.read(65536):
            writer.write(data)
        writer.close()

    async def serve(reader, writer):
        inner_reader, inner_writer = await asyncio.open_connection(host, 7860)
        await asyncio.gather(pipe(reader, inner_writer), pipe(inner_reader, writer))

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(os.environ["CERT"], os.environ["KEY"])
    await (await asyncio.start_server(serve, host, 8443, ssl=tls)).serve_forever()


if __name__ == "__main__":
    threading.Thread(target=asyncio.run, args=[proxy(os.environ["HOST"])], daemon=True).start()
    main()
