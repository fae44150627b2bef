using ShardForge.Common;

namespace ShardForge.Consensus.Apply;

/// <summary>Tracks the callers that wait for a log index to be applied, and wakes only those whose index was reached.</summary>
/// <remarks>
/// A waiter names the term of its entry, and fails if an entry of another term is applied at that index. The index alone proves nothing,
/// because the next leader may have replaced the entry. For the same reason the cancellation token is checked first: DotNext cancels it
/// before any entry of another leader is appended.
/// </remarks>
internal sealed class AppliedWaiters(LogIndex applied)
{
    private readonly Lock _gate = new();
    private readonly PriorityQueue<Waiter, long> _waiters = new();
    private long _applied = applied.Value;

    public LogIndex Applied => new(Volatile.Read(ref _applied));

    public async ValueTask WaitAsync(LogIndex index, Term? term, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        Waiter waiter;
        lock (_gate)
        {
            if (index.Value <= _applied)
                return;
            waiter = new(index, term);
            _waiters.Enqueue(waiter, index.Value);
        }

        await waiter.Task.WaitAsync(cancellationToken).ConfigureAwait(false);
        cancellationToken.ThrowIfCancellationRequested();
    }

    public ValueTask WaitForNextAsync(CancellationToken cancellationToken) => WaitAsync(Applied.Next, null, cancellationToken);

    /// <summary>Wakes the waiters up to the last of <paramref name="entries"/>, which were just applied.</summary>
    public void Advance(LogIndex first, ReadOnlySpan<CommittedEntry> entries)
    {
        LogIndex last = new(first.Value + entries.Length - 1);
        while (TryTake(last, out Waiter? waiter))
        {
            long at = waiter.Index.Value - first.Value;
            waiter.Complete(at >= 0 ? entries[(int)at].Term : null);
        }
    }

    /// <summary>Wakes the waiters up to an installed snapshot's index. The terms of the covered entries are unknown.</summary>
    public void Advance(LogIndex snapshotIndex)
    {
        while (TryTake(snapshotIndex, out Waiter? waiter))
            waiter.Complete(null);
    }

    private bool TryTake(LogIndex last, [System.Diagnostics.CodeAnalysis.NotNullWhen(true)] out Waiter? waiter)
    {
        lock (_gate)
        {
            Volatile.Write(ref _applied, Math.Max(_applied, last.Value));
            if (_waiters.TryPeek(out waiter, out long index) && index <= last.Value)
            {
                _waiters.Dequeue();
                return true;
            }

            waiter = null;
            return false;
        }
    }

    private sealed class Waiter(LogIndex index, Term? term) : LoopCompletion<bool>
    {
        public LogIndex Index { get; } = index;

        /// <summary>
        /// Completes the wait. A waiter that named a term fails unless <paramref name="applied"/> is known and equal to that term.
        /// </summary>
        public void Complete(Term? applied)
        {
            if (term is null || term == applied)
                Complete(result: true);
            else
            {
                string found = applied?.ToString() ?? "unknown";
                TrySetException(new OperationCanceledException(
                    $"Expected an entry of term {term} at index {Index}, but the applied entry's term is {found}."));
            }
        }
    }
}
