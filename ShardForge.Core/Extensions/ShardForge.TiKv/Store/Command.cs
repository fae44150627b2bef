using Grpc.Core;
using ShardForge.TiKv.Calls;
using ShardForge.TiKv.Driver;

namespace ShardForge.TiKv.Store;

/// <summary>One RawKV command in progress, with the memory that it holds until its answer is sent.</summary>
/// <param name="call">The call or stream that carries the command.</param>
/// <param name="memory">The memory of that call.</param>
/// <param name="answerBytesMax">The limit on the keys and values in the answer.</param>
internal sealed class Command(ServerCallContext call, CallMemory memory, int answerBytesMax)
{
    /// <summary>The approximate memory of a pair's objects, so that many tiny pairs are limited too.</summary>
    private const int PairOverheadBytes = 128;

    private long _answerBytes;

    public ServerCallContext Call => call;

    public CancellationToken Token => call.CancellationToken;

    public bool IsFromJava => Regions.IsJava(call.GetHttpContext().Request.Headers.UserAgent.ToString());

    public long Bytes { get; private set; }

    /// <exception cref="OverloadedException">There is not enough memory.</exception>
    public void Reserve(long bytes)
    {
        if (!memory.TryAdd(bytes))
            throw new OverloadedException(CallMemory.FullMessage);
        Bytes += bytes;
    }

    /// <summary>Accounts for one pair or value of the answer.</summary>
    /// <remarks>An answer is never cut short, because clients take a short answer for the end of the range.</remarks>
    /// <exception cref="LimitExceededException">The answer is too large.</exception>
    /// <exception cref="OverloadedException">There is not enough memory.</exception>
    public void ReserveAnswer(long bytes)
    {
        _answerBytes += bytes + PairOverheadBytes;
        if (_answerBytes > answerBytesMax)
        {
            throw new LimitExceededException(nameof(ShardForgeTiKvOptions.MessageBytesMax), answerBytesMax, _answerBytes,
                $"The answer is over the limit of {answerBytesMax:N0} bytes (ShardForgeTiKv:MessageBytesMax). Ask for fewer keys at once.");
        }

        Reserve(bytes + PairOverheadBytes);
    }

    public void Release()
    {
        memory.TryAdd(-Bytes);
        Bytes = 0;
    }
}
