using System.Text.Json;
using System.Text.Json.Serialization;
using ShardForge.Transactions;

namespace ShardForge.Backup;

/// <summary>Says which of several callers, on whatever nodes, does a job that one at a time should do.</summary>
/// <remarks>An owner that stands still for longer than <see cref="Life"/> may meet its successor: the job has to bear two of
/// them.</remarks>
/// <param name="client">Notes it in the cluster.</param>
/// <param name="name">Of the job.</param>
internal sealed class ClusterLease(StoreClient client, string name)
{
    /// <summary>So long after its last word an owner is taken for lost.</summary>
    public static readonly TimeSpan Life = TimeSpan.FromSeconds(10);

    private readonly SystemNotes _notes = new(client);
    private readonly string _name = $"lease/{name}", _owner = Guid.NewGuid().ToString("N");

    /// <summary>What the owner has told with its last word, where that is another one.</summary>
    public ulong Told { get; private set; }

    /// <summary>Takes or renews it.</summary>
    /// <param name="telling">For those who do not have it.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>False: another one has it.</returns>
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

/// <summary>Who does a job.</summary>
/// <param name="Owner">Drawn anew for each caller.</param>
/// <param name="UntilMilliseconds">By the cluster's clock.</param>
/// <param name="Told">See <see cref="ClusterLease.Told"/>.</param>
internal sealed record LeaseNote(string Owner, long UntilMilliseconds, ulong Told);

[JsonSerializable(typeof(LeaseNote))]
internal sealed partial class LeaseJson : JsonSerializerContext;
