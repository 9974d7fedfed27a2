"""A chat API that streams its tokens.

Broken builds: `crash` raises an exception for all feedback, `slow` takes 2 s to load a conversation, and `empty`
answers 200 without the conversation.
"""

import asyncio
import sys

import uvicorn
from fastapi import FastAPI, Response
from fastapi.responses import StreamingResponse
from pydantic import BaseModel

build, port = sys.argv[1:]
app = FastAPI()


class Message(BaseModel):
    text: str


async def tokens(text):
    for word in text.split():
        yield f"data: {word}\n\n"
        await asyncio.sleep(0.3)
    yield "data: [DONE]\n\n"


@app.post("/chat")
async def chat(message: Message):
    return StreamingResponse(tokens(message.text), media_type="text/event-stream")


@app.get("/conversations/{key}")
async def conversation(key: str):
    if build == "slow":
        await asyncio.sleep(2)
    if build == "empty":
        return Response(media_type="application/json")
    return {"key": key, "text": "An earlier message. " * 100}


@app.post("/feedback")
async def feedback(message: Message):
    if build == "crash":
        raise LookupError("the table `feedback` does not exist")
    return {"stored": message.text}


uvicorn.run(app, host="127.0.0.1", port=int(port), log_level="warning", timeout_keep_alive=3600)
