using System.Diagnostics.CodeAnalysis;

namespace ShardForge.Routing;

/// <summary>Tells when this node has reached no majority of the metadata group for a whole operation timeout (R116).</summary>
/// <remarks>
/// SQL waits several operation timeouts for a leader, which is right on a cluster that is only slow. On a node that is cut off,
/// it only keeps the client from going elsewhere. Thread-safe.
/// </remarks>
/// <param name="hasMajority">Tells whether the node reaches a majority now. It must not block.</param>
/// <param name="timeout">Returns the operation timeout.</param>
/// <param name="stopping">Cancelled when the node stops.</param>
[SuppressMessage("Design", "CA1001", Justification = "The source is cancelled with the node, which also ends its timer.")]
internal sealed class MajorityWatch(Func<bool> hasMajority, Func<TimeSpan> timeout, CancellationToken stopping)
{
    private readonly Lock _gate = new();
    private volatile Period _period = new(CancellationTokenSource.CreateLinkedTokenSource(stopping));
    private bool _isLost;

    /// <summary>Cancelled once the node counts as cut off, or stops. There is a new token when the majority is back.</summary>
    public CancellationToken CutOff => _period.Token;

    public TimeSpan OperationTimeout => timeout();

    /// <summary>How long a statement may wait for leaders without progress, over all its attempts (R118).</summary>
    /// <remarks>A node that is cut off still waits briefly, because the shard may have a majority on its side.</remarks>
    public TimeSpan Patience => CutOff.IsCancellationRequested ? timeout() / 4 : timeout() * 6;

    /// <summary>Looks again. Call this when a link changes, and periodically, since the timer may fire just as a link opens.</summary>
    public void Review()
    {
        lock (_gate)
        {
            bool isLost = !hasMajority();
            if (isLost != _isLost)
                _period.Source.CancelAfter(isLost ? timeout() : Timeout.InfiniteTimeSpan);
            _isLost = isLost;
            if (isLost || !CutOff.IsCancellationRequested || stopping.IsCancellationRequested)
                return;
            Period over = _period;
            _period = new(CancellationTokenSource.CreateLinkedTokenSource(stopping));
            over.Source.Dispose();
        }
    }

    private sealed record Period(CancellationTokenSource Source)
    {
        public CancellationToken Token { get; } = Source.Token;
    }
}
