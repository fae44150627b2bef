using System.Text.Json;
using System.Text.Json.Serialization;
using ShardForge.Transactions;

namespace ShardForge.Backup.Schedule;

/// <summary>What the backup schedule has done so far. It is stored in the cluster, so that every node can continue from it.</summary>
/// <remarks>It holds no error text, because a store's error may quote an address with credentials. Times are the cluster's.</remarks>
/// <param name="Store">The name of the store. The record starts anew when the store or the chain changes.</param>
/// <param name="Chain">The backup chain.</param>
/// <param name="Since">When a node first saw this store and chain in the settings.</param>
internal sealed record ScheduleRecord(string Store, string Chain, DateTimeOffset Since)
{
    private const string NoteName = "backup-schedule";

    public static byte[] Key => SystemNotes.KeyOf(NoteName);

    public DateTimeOffset? LastBackup { get; init; }

    public DateTimeOffset? LastFull { get; init; }

    public DateTimeOffset? LastPruned { get; init; }

    /// <summary>The longest retention of any backup since the cluster last owned the whole chain, which a copy cannot shorten.</summary>
    public TimeSpan? OwnersRetention { get; init; }

    /// <summary>The timestamp of the newest backup that the last pruning has kept because the cluster did not own it, or null.</summary>
    public ulong? Withheld { get; init; }

    /// <summary>The node that began a backup and has not reported its end. It may have died since.</summary>
    public string? BegunOn { get; init; }

    /// <summary>The node on which the last attempt failed, or null if that attempt succeeded.</summary>
    public string? FailedOn { get; init; }

    /// <summary>When a backup was last cancelled, or null if one has been completed since.</summary>
    public DateTimeOffset? CancelledAt { get; init; }

    /// <summary>The chain that is written instead, because a copy of the cluster owns <see cref="Chain"/> (R268), or null.</summary>
    public string? Fork { get; init; }

    /// <summary>The chain that the schedule writes to.</summary>
    [JsonIgnore]
    public string Target => Fork ?? Chain;

    /// <summary>Where each data directory was when it last served this schedule, by its instance id (R268). 0.6 drops it.</summary>
    public IReadOnlyDictionary<string, string>? Places { get; init; }

    /// <summary>The directories that may be copies, and that no node has vouched for yet, or null if there are none.</summary>
    public IReadOnlyList<string>? Displaced { get; init; }

    /// <summary>Reads the record of the schedule's store and chain, and creates it if there is none.</summary>
    public static async Task<ScheduleRecord> ReadAsync(StoreClient client, BackupSchedule schedule, CancellationToken cancellationToken)
    {
        SystemNotes notes = new(client);
        if (Decode(await notes.ReadAsync(NoteName, cancellationToken).ConfigureAwait(false)) is { } found && found.IsOf(schedule))
            return found;
        Timestamp now = await client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
        byte[] fresh = new ScheduleRecord(schedule.Store!, schedule.Chain, now.Time).Encode();
        return Decode(await notes.ChangeAsync(
            NoteName, before => Decode(before)?.IsOf(schedule) == true ? before : fresh, cancellationToken).ConfigureAwait(false))!;
    }

    /// <summary>Changes the stored record, unless it belongs to another store or chain by now.</summary>
    public static async Task<ScheduleRecord?> ChangeAsync(
        StoreClient client, BackupSchedule schedule, Func<ScheduleRecord, ScheduleRecord> change, CancellationToken cancellationToken) =>
        Decode(await new SystemNotes(client).ChangeAsync(
            NoteName, before => Decode(before) is { } found && found.IsOf(schedule) ? change(found).Encode() : before, cancellationToken)
            .ConfigureAwait(false));

    public bool IsOf(BackupSchedule schedule) => Store == schedule.Store && Chain == schedule.Chain;

    private static ScheduleRecord? Decode(byte[]? note) =>
        note is null ? null : JsonSerializer.Deserialize(note, ScheduleJson.Default.ScheduleRecord);

    private byte[] Encode() => JsonSerializer.SerializeToUtf8Bytes(this, ScheduleJson.Default.ScheduleRecord);
}

[JsonSerializable(typeof(ScheduleRecord))]
[JsonSerializable(typeof(ChainClaim))]
[JsonSerializable(typeof(Dictionary<string, ChainHolding>))]
internal sealed partial class ScheduleJson : JsonSerializerContext;
