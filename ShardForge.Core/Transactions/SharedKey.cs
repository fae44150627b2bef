using System.Runtime.ExceptionServices;
using ShardForge.Common;
using ShardForge.Replication.Reads;

namespace ShardForge.Transactions;

/// <summary>A key that all callers of a node read at their snapshots, and that is seldom written. They share the questions to its
/// leader.</summary>
/// <remarks>Example: a read at 120 finds a version of 40. That is the answer for every snapshot from 40 to 120, so the callers who got
/// 101 to 120 in one answer of the oracle cost one request. Its value never expires. Safe for concurrent use.</remarks>
internal sealed class SharedKey(byte[] key)
{
    private readonly KnownVersion _known = new(key);
    private readonly SharedQuestion<Answer> _newest = new();
    private Question? _last;
    private volatile Answer? _told;

    public byte[] Key => key;

    /// <summary>The last <see cref="TryGet"/> had no answer, so the next one is likely to have none. About right is enough.</summary>
    public bool SeemsElsewhere { get; private set; }

    /// <summary>The value as of a timestamp; null: it is absent. Nobody changes the array.</summary>
    public ValueTask<byte[]?> GetAsync(TransactionContext context, Timestamp readAt, CancellationToken cancellationToken) =>
        TryGet(context, readAt, out byte[]? value) ? new(value) : JoinAsync(context, readAt, cancellationToken);

    /// <summary>False: not known here and now. <paramref name="readAt"/>: <see cref="Timestamp.Max"/> for the newest value.</summary>
    public bool TryGet(TransactionContext context, Timestamp readAt, out byte[]? value)
    {
        value = null;
        bool isKnown = context.Local is { } local && local.TryGet(_known, readAt, out value) && !context.Stopping.IsCancellationRequested;
        if (SeemsElsewhere == isKnown)
            SeemsElsewhere = !isKnown;
        return isKnown;
    }

    /// <summary>Whether another node has told that a value was written at or before a timestamp. No value may be written twice.</summary>
    public bool WasWrittenBy(byte[]? value, Timestamp at) =>
        SeemsElsewhere && _told is { Value: { } told } answer && answer.Written <= at && told.AsSpan().SequenceEqual(value);

    /// <summary>Asks for the value of a moment after this call (R08). The caller may do other things meanwhile, or never look.</summary>
    public Newest AskNewest(TransactionContext context) =>
        TryGet(context, Timestamp.Max, out byte[]? value) ? new(value, Asked: null) : new(Known: null, JoinNewest(context));

    private Task<Answer> JoinNewest(TransactionContext context) => _newest.AskAsync(() => AskAsync(context, at: null));

    private async ValueTask<byte[]?> JoinAsync(TransactionContext context, Timestamp readAt, CancellationToken cancellationToken)
    {
        Question? question = Volatile.Read(ref _last);
        if (question is null || question.At < readAt
            || (question.Answer.IsCompleted && (await question.Answer.ConfigureAwait(false)).Error is not null))
        {
            Timestamp at = Timestamp.Later(readAt, context.Timestamps.LastKnown);
            question = new Question(at, AskAsync(context, at));
            Volatile.Write(ref _last, question);
        }

        Answer answer = await question.Answer.WaitAsync(cancellationToken).ConfigureAwait(false);
        answer.Error?.Throw();
        return answer.Written <= readAt ? answer.Value
            : (await context.Reads.AskAsync(key, readAt, cancellationToken).ConfigureAwait(false)).Value;
    }

    // No caller cancels it, and its error is a result, since all of them may have left.
    private async Task<Answer> AskAsync(TransactionContext context, Timestamp? at)
    {
        try
        {
            (byte[]? value, Timestamp written) = await context.Reads.AskAsync(key, at, CancellationToken.None).ConfigureAwait(false);
            return _told = new Answer(value, written, Error: null);
        }
        catch (Exception error) when (error is ShardForgeException or ObjectDisposedException)
        {
            return new Answer(Value: null, default, ExceptionDispatchInfo.Capture(error));
        }
    }

    private sealed record Question(Timestamp At, Task<Answer> Answer);

    /// <summary>What <see cref="AskNewest"/> has begun.</summary>
    internal readonly record struct Newest(byte[]? Known, Task<Answer>? Asked)
    {
        public async ValueTask<byte[]?> WaitAsync(CancellationToken cancellationToken)
        {
            if (Asked is null)
                return Known;
            Answer answer = await Asked.WaitAsync(cancellationToken).ConfigureAwait(false);
            answer.Error?.Throw();
            return answer.Value;
        }
    }

    internal sealed record Answer(byte[]? Value, Timestamp Written, ExceptionDispatchInfo? Error);
}
