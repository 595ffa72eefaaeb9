"""After FailWorker or a sticky CUDA error, no further row fails in that process."""

import pytest

from rainband import FailWorker, complete_topology
from rainband.errors import RainbandError
from rainband.errors.broken_process import breaks_process
from rainband.sinks import PrintSink
from rainband.sql import Query
from rainband.streams import StreamBuilder

ASSERT = "CUDA error: device-side assert triggered\nCUDA kernel errors might be asynchronously reported"
TORCH_SCRIPT = (
    "The following operation failed in the TorchScript interpreter.\n"
    "Traceback of TorchScript (most recent call last):\nRuntimeError: "
)


def make_error(module, name, *arguments, base=Exception, **attributes):
    return type(name, (base,), {"__module__": module, **attributes})(*arguments)


def caused_by(cause):
    error = ValueError("the model has failed")
    error.__cause__ = cause
    return error


@pytest.mark.parametrize(
    "error",
    [
        FailWorker("the device is lost"),
        make_error("torch", "AcceleratorError", ASSERT, base=RuntimeError),
        RuntimeError("CUDA error: Invalid access of peer GPU memory over nvlink or a hardware error"),
        RuntimeError("CUDA error: tensor memory not completely freed"),
        RuntimeError("CUDA driver error: an illegal memory access was encountered"),
        RuntimeError("Triton Error [CUDA]: unspecified launch failure"),
        make_error("cupy", "CUDARuntimeError", "cudaErrorMisalignedAddress: misaligned address", status=716),
        make_error("cupy", "CUDADriverError", "CUDA_ERROR_ILLEGAL_ADDRESS: an illegal memory access", status=700),
        make_error("numba", "CudaAPIError", 719, "Call to cuMemcpyDtoH results in CUDA_ERROR_LAUNCH_FAILED", code=719),
        make_error(
            "onnxruntime.capi", "Fail", "[ONNXRuntimeError] : 1 : FAIL : CUDA failure 700: an illegal memory access"
        ),
        make_error(
            "onnxruntime.capi",
            "Fail",
            "[ONNXRuntimeError] : 1 : FAIL : Non-zero status code returned while running Gather node. "
            "Status Message: CUDA error cudaErrorIllegalAddress:an illegal memory access was encountered",
        ),
        RuntimeError(f"{TORCH_SCRIPT}{ASSERT}"),
        RuntimeError("CUDA failed with error an illegal memory access was encountered"),
        RuntimeError("CUDA error: uncorrectable ECC error encountered"),
        RuntimeError("CUDA error: uncorrectable NVLink error detected during the execution"),
        caused_by(RuntimeError(ASSERT)),
        ExceptionGroup("tasks", [FailWorker("the device is lost")]),
    ],
)
def test_these_errors_break_the_process(error):
    assert breaks_process(error)


@pytest.mark.parametrize(
    "error",
    [
        RuntimeError("CUDA error: out of memory"),
        RuntimeError("CUDA error: invalid device ordinal"),
        RuntimeError(f"{TORCH_SCRIPT}CUDA error: out of memory"),
        RuntimeError("CUDA failed with error out of memory"),
        RuntimeError(f"the server said: {ASSERT}"),
        ValueError(ASSERT),
        make_error("client", "ServerError", ASSERT, base=RuntimeError, status_code=500),
        RuntimeError(),
    ],
)
def test_these_errors_are_ordinary(error):
    assert not breaks_process(error)


def score(number: int) -> int:
    if number >= 20:
        raise RuntimeError(ASSERT)
    return number


async def score_later(number):
    return score(number)


class Scoring(PrintSink):
    def write(self, tups, batch):
        raise FailWorker("the device is lost")


def check_stops(topology):
    with pytest.raises(RainbandError, match="With --processes"):
        complete_topology(topology, raise_errors=False)


STEPS = {
    "map": lambda numbers: numbers.map(score, gives_up_on=(RuntimeError,)).write(PrintSink()),
    "async": lambda numbers: numbers.map(score_later).write(PrintSink()),
    "blocking": lambda numbers: numbers.map(score, blocking=True).write(PrintSink()),
    "batches": lambda numbers: numbers.map_batches(lambda rows: list(map(score, rows)), size=8).write(PrintSink()),
    "keyed": lambda numbers: numbers.key_by(str).map_with_state(lambda seen, n: (seen, score(n)), 0).write(PrintSink()),
    "sink": lambda numbers: numbers.write(Scoring()),
}


@pytest.mark.parametrize("step", STEPS)
def test_a_run_in_one_process_stops(step):
    builder = StreamBuilder("scores")
    STEPS[step](builder.source(list(range(30))))
    check_stops(builder.create_topology())


def test_a_function_in_sql_stops_it_too(tmp_path):
    (path := tmp_path / "numbers.csv").write_text("n\n" + "".join(f"{number}\n" for number in range(30)))
    check_stops(Query(f"SELECT score(n) AS scored FROM '{path}'", functions=[score]).topology())
