using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;

namespace ShardForge.Transactions.Reads;

/// <summary>This node's read lease on one rarely written key (R81). While it lasts, the key is read without a message.</summary>
/// <remarks>
/// <see cref="KeyLeaseGrants"/> is the leader's side. The lease is requested and renewed in the background by the reads that would use it,
/// so no read waits for it. It is kept for a minute after the last read, and then an idle node sends nothing. Time is measured on the
/// lease clock (R03). Thread-safe.
/// </remarks>
internal sealed class KeyLease(TransactionContext context, byte[] key, string nodeId)
{
    // The margin covers clocks that run at different speeds.
    private static readonly TimeSpan s_life = KeyLeaseGrants.Life * 0.8, s_renewAfter = KeyLeaseGrants.Life * 0.2;

    private static readonly TimeSpan s_keptFor = TimeSpan.FromMinutes(1);

    private readonly LeaseClock _clock = new();
    private readonly Lock _gate = new();
    private volatile Grant? _grant;
    private volatile bool _isEnabled;
    private long _revocations;
    private int _isAsking;
    private volatile bool _wasRead;
    private long? _lastReadAt;

    public byte[] Key => key;

    /// <summary>Turns leases on or off. They are of no use on a single node, and an older build would not revoke them.</summary>
    public void Enable(bool isEnabled)
    {
        _isEnabled = isEnabled;
        if (!isEnabled)
            Revoke();
    }

    /// <summary>Returns the key's value at a timestamp if that is also its newest value, and the lease proves both.</summary>
    public bool TryGet(Timestamp readAt, out byte[]? value)
    {
        value = null;
        if (!_isEnabled || (readAt != Timestamp.Max && readAt > context.Timestamps.LastKnown) || context.Stopping.IsCancellationRequested)
            return false;
        Grant? grant = _grant;
        TimeSpan age = grant is null ? TimeSpan.MaxValue : _clock.GetElapsedTime(grant.AskedAt);
        if (!_wasRead)
            _wasRead = true;
        if (age >= s_renewAfter)
            Renew();
        if (age >= s_life || grant!.Written > readAt)
            return false;
        value = grant.Value;
        return true;
    }

    /// <summary>Renews the lease between reads. One loop calls this about twice in a lease's life.</summary>
    public void Keep()
    {
        if (_wasRead)
            (_wasRead, _lastReadAt) = (false, _clock.GetTimestamp());
        if (_isEnabled && _lastReadAt is { } last && _clock.GetElapsedTime(last) < s_keptFor)
            Renew();
    }

    /// <summary>Gives up the lease, and any grant that is still on its way here.</summary>
    public void Revoke()
    {
        lock (_gate)
        {
            _revocations++;
            _grant = null;
        }
    }

    private void Renew()
    {
        if (Volatile.Read(ref _isAsking) == 0 && Interlocked.Exchange(ref _isAsking, 1) == 0)
            context.Background.Track(RenewAsync());
    }

    private async Task RenewAsync()
    {
        RoundTripCounter.Leave();
        await ThreadPoolYield.Briefly();
        try
        {
            long revocations = Interlocked.Read(ref _revocations), askedAt = _clock.GetTimestamp();
            using Deadline deadline = context.StartBackground();
            ShardResponse response = await context.Router
                .ReadAsync(new KeyLeaseRequest { Holder = nodeId }, (_, map) => map.Find(key), deadline).ConfigureAwait(false);
            lock (_gate)
            {
                if (_revocations == revocations)
                    _grant = new Grant(response.Value, response.Timestamp, askedAt);
            }
        }
        catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException or ShardForgeException)
        {
            // Reads ask the leader meanwhile, and the next one requests the lease again.
        }
        finally
        {
            Volatile.Write(ref _isAsking, 0);
        }
    }

    private sealed record Grant(byte[]? Value, Timestamp Written, long AskedAt);
}
