using System.Text.Json;
using System.Text.Json.Serialization;
using ShardForge.Transactions;

namespace ShardForge.Backup;

/// <summary>A cluster-wide lease that elects one of several callers, on any nodes, to run the job <paramref name="name"/>.</summary>
/// <remarks>
/// A holder that stalls for longer than <see cref="Life"/> may overlap with its successor, so the job must tolerate two runners.
/// </remarks>
internal sealed class ClusterLease(StoreClient client, string name)
{
    /// <summary>The time after its last renewal at which the lease expires.</summary>
    public static readonly TimeSpan Life = TimeSpan.FromSeconds(10);

    // An archive must go on while the disk is full. Otherwise its hold would keep a dropped table, whose space is the way out.
    private readonly SystemNotes _notes = new(client, new TransactionOptions { MayUseReserve = true });
    private readonly string _name = $"lease/{name}", _owner = Guid.NewGuid().ToString("N");

    /// <summary>The value that the holder published with its last renewal, if another caller holds the lease.</summary>
    public ulong Told { get; private set; }

    /// <summary>Acquires or renews the lease, and publishes <paramref name="telling"/> to the callers that do not hold it.</summary>
    /// <returns>False if another caller holds the lease.</returns>
    public async Task<bool> TryHoldAsync(ulong telling, CancellationToken cancellationToken)
    {
        long now = (await client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false)).Milliseconds;
        LeaseNote mine = new(_owner, now + (long)Life.TotalMilliseconds, telling);
        byte[] encoded = JsonSerializer.SerializeToUtf8Bytes(mine, LeaseJson.Default.LeaseNote);
        byte[]? noted = await _notes.ChangeAsync(
            _name, before => MayTake(before, now) ? encoded : before, cancellationToken).ConfigureAwait(false);
        if (IsMine(noted))
            return true;
        Told = noted is null ? 0 : Read(noted).Told;
        return false;
    }

    public Task ReleaseAsync(CancellationToken cancellationToken) =>
        _notes.ChangeAsync(_name, before => IsMine(before) ? null : before, cancellationToken);

    private bool MayTake(byte[]? noted, long now) => noted is null || IsMine(noted) || Read(noted).UntilMilliseconds < now;

    private bool IsMine(byte[]? noted) => noted is not null && Read(noted).Owner == _owner;

    private static LeaseNote Read(byte[] noted) => JsonSerializer.Deserialize(noted, LeaseJson.Default.LeaseNote)!;
}

/// <summary>The stored state of a lease.</summary>
/// <param name="Owner">A random id of the holder.</param>
/// <param name="UntilMilliseconds">The expiry time on the cluster's clock.</param>
/// <param name="Told">See <see cref="ClusterLease.Told"/>.</param>
internal sealed record LeaseNote(string Owner, long UntilMilliseconds, ulong Told);

[JsonSerializable(typeof(LeaseNote))]
internal sealed partial class LeaseJson : JsonSerializerContext;
