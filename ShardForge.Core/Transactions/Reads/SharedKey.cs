using System.Runtime.ExceptionServices;
using ShardForge.Common;
using ShardForge.Replication.Reads;

namespace ShardForge.Transactions.Reads;

/// <summary>Coalesces the reads of a rarely written key that all callers on a node need, such as the catalog version.</summary>
/// <remarks>
/// Suppose a read at 120 finds a version written at 40. That version answers every snapshot from 40 to 120, so callers with timestamps 101
/// to 120 from one oracle response share one request. The key's value must never have an expiry. Thread-safe.
/// </remarks>
internal sealed class SharedKey(byte[] key)
{
    private readonly KnownVersion _known = new(key);
    private readonly CoalescedRequest<Answer> _newest = new();
    private Question? _last;

    public byte[] Key => key;

    /// <summary>This node's lease on the key, or null if the key is not leased. Set once, before the first read.</summary>
    public KeyLease? Lease { get; set; }

    /// <summary>Whether the last <see cref="TryGet"/> failed, which suggests that another node leads the key. Only a hint.</summary>
    public bool SeemsElsewhere { get; private set; }

    /// <summary>Returns the value at a timestamp, or null if the key is absent. The array is shared and must not be changed.</summary>
    public ValueTask<byte[]?> GetAsync(TransactionContext context, Timestamp readAt, CancellationToken cancellationToken) =>
        TryGet(context, readAt, out byte[]? value) ? new(value) : JoinAsync(context, readAt, cancellationToken);

    /// <summary>
    /// Reads the key locally, and returns false if that needs a request. Pass <see cref="Timestamp.Max"/> for the newest value.
    /// </summary>
    public bool TryGet(TransactionContext context, Timestamp readAt, out byte[]? value)
    {
        value = null;
        bool isKnown = (Lease is { } lease && lease.TryGet(readAt, out value))
            || (context.Local is { } local && local.TryGet(_known, readAt, out value) && !context.Stopping.IsCancellationRequested);
        if (SeemsElsewhere == isKnown)
            SeemsElsewhere = !isKnown;
        return isKnown;
    }

    /// <summary>
    /// Starts a read of the newest value, as of some moment after this call (R08). The caller may await it later, or never.
    /// </summary>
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

        ThreadPoolYield back = ThreadPoolYield.After(question.Answer);
        Answer answer = await question.Answer.WaitAsync(cancellationToken).ConfigureAwait(false);
        await back;
        answer.Error?.Throw();
        return answer.Written <= readAt ? answer.Value
            : (await context.Reads.AskAsync(key, readAt, cancellationToken).ConfigureAwait(false)).Value;
    }

    // The request is shared, so no caller can cancel it. Errors are returned as values, because all callers may have left.
    private async Task<Answer> AskAsync(TransactionContext context, Timestamp? at)
    {
        try
        {
            (byte[]? value, Timestamp written) = await context.Reads.AskAsync(key, at, CancellationToken.None).ConfigureAwait(false);
            return new Answer(value, written, Error: null);
        }
        catch (Exception error) when (error is ShardForgeException or ObjectDisposedException)
        {
            return new Answer(Value: null, default, ExceptionDispatchInfo.Capture(error));
        }
    }

    private sealed record Question(Timestamp At, Task<Answer> Answer);

    /// <summary>A read started by <see cref="AskNewest"/>: the value itself, or the pending request.</summary>
    internal readonly record struct Newest(byte[]? Known, Task<Answer>? Asked)
    {
        public async ValueTask<byte[]?> WaitAsync(CancellationToken cancellationToken)
        {
            if (Asked is null)
                return Known;
            ThreadPoolYield back = ThreadPoolYield.After(Asked);
            Answer answer = await Asked.WaitAsync(cancellationToken).ConfigureAwait(false);
            await back;
            answer.Error?.Throw();
            return answer.Value;
        }
    }

    internal sealed record Answer(byte[]? Value, Timestamp Written, ExceptionDispatchInfo? Error);
}
