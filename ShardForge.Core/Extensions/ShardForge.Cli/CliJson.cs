using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Serialization;
using ShardForge.Admin;
using ShardForge.Backup;
using ShardForge.Cli.Commands;
using ShardForge.Follow;

namespace ShardForge.Cli;

/// <summary>A key and its value, in the JSON form that all commands use.</summary>
internal sealed record Entry(string Key, string? Value)
{
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public DateTimeOffset? ExpiresAt { get; init; }

    public static Entry Of(byte[] key, byte[]? value) => new(KeyText.ShowLines(key), value is null ? null : KeyText.ShowLines(value));

    public static Entry Of(ScanEntry entry) => Of(entry.Key, entry.Value) with { ExpiresAt = entry.ExpiresAt };
}

/// <summary>A committed change of a key. The value is null for a delete.</summary>
internal sealed record Change(DateTimeOffset At, string Key, string? Value);

/// <summary>A version of a key.</summary>
internal sealed record Version(DateTimeOffset At, string Timestamp, string? Value, DateTimeOffset? ExpiresAt)
{
    public static Version Of(KeyVersion version) => new(version.Timestamp.Time, version.Timestamp.ToString(),
        version.Value is null ? null : KeyText.ShowLines(version.Value), version.ExpiresAt);
}

/// <summary>A lock, with its key as text.</summary>
internal sealed record Lock(string Key, int Shard, string Transaction, DateTimeOffset Since, bool IsAwaited, string Kind,
    string? Mode, string? Table, string? Index, int? ProcessId, string? Node, bool IsWaiting, IReadOnlyList<int> WaitsFor)
{
    public static Lock Of(LockOverview held) => new(
        held.Kind is LockKind.Key or LockKind.Row ? KeyText.Show(held.Key) : held.AdvisoryKey ?? "", held.Shard, held.Transaction,
        held.Since, held.IsAwaited, JsonNamingPolicy.CamelCase.ConvertName(held.Kind.ToString()), held.Mode, held.Table, held.Index,
        held.ProcessId, held.Node, held.IsWaiting, held.WaitsFor);
}

/// <summary>A backup, or the result of a restore.</summary>
internal sealed record Backup(string Chain, string Name, bool IsFull, DateTimeOffset At, string Timestamp, long Keys, long Bytes)
{
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public IReadOnlyList<string>? Warnings { get; init; }

    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public string? Problem { get; init; }

    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public bool? IsEncrypted { get; init; }

    public static Backup Of(BackupInfo info) =>
        new(info.Chain, info.Name, info.IsFull, info.Timestamp.Time, info.Timestamp.ToString(), info.Keys, info.Bytes)
        {
            Problem = info.Problem,
            IsEncrypted = info.IsEncrypted,
        };
}

/// <summary>The number of backups that pruning has unlisted.</summary>
internal sealed record PruneResult(int Removed);

/// <summary>The result of an import.</summary>
internal sealed record ImportResult(long Imported, long Skipped, int LastLine);

internal sealed class HealthConverter() : JsonStringEnumConverter<ClusterHealth>(JsonNamingPolicy.CamelCase);

internal sealed class TaskStateConverter() : JsonStringEnumConverter<BackgroundTaskState>(JsonNamingPolicy.CamelCase);

internal sealed class ShardStateConverter() : JsonStringEnumConverter<RecoveredShardState>(JsonNamingPolicy.CamelCase);

internal sealed class PurgeStateConverter() : JsonStringEnumConverter<PurgeState>(JsonNamingPolicy.CamelCase);

internal sealed class FollowPhaseConverter() : JsonStringEnumConverter<FollowPhase>(JsonNamingPolicy.CamelCase);

/// <summary>The JSON documents of <c>--json</c>. Scripts depend on them, so fields may be added but never renamed.</summary>
[JsonSourceGenerationOptions(
    PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase,
    Converters = [typeof(HealthConverter), typeof(TaskStateConverter), typeof(ShardStateConverter), typeof(FollowPhaseConverter),
        typeof(PurgeStateConverter)])]
[JsonSerializable(typeof(ClusterOverview))]
[JsonSerializable(typeof(IReadOnlyList<NodeOverview>))]
[JsonSerializable(typeof(IReadOnlyList<ShardOverview>))]
[JsonSerializable(typeof(IReadOnlyList<BackgroundTaskStatus>))]
[JsonSerializable(typeof(IReadOnlyList<ShardPing>))]
[JsonSerializable(typeof(IReadOnlyList<TransactionOverview>))]
[JsonSerializable(typeof(IReadOnlyList<Lock>))]
[JsonSerializable(typeof(IReadOnlyList<StatementOverview>))]
[JsonSerializable(typeof(IReadOnlyList<SlowStatement>))]
[JsonSerializable(typeof(IReadOnlyList<SessionOverview>))]
[JsonSerializable(typeof(IReadOnlyList<DatabaseOverview>))]
[JsonSerializable(typeof(IReadOnlyList<TableOverview>))]
[JsonSerializable(typeof(IReadOnlyList<ClusterEvent>))]
[JsonSerializable(typeof(IReadOnlyList<Version>))]
[JsonSerializable(typeof(Entry))]
[JsonSerializable(typeof(AdminAction))]
[JsonSerializable(typeof(PurgeStatus))]
[JsonSerializable(typeof(DataVerification))]
[JsonSerializable(typeof(DataRepair))]
[JsonSerializable(typeof(ConsistencyReport))]
[JsonSerializable(typeof(RecoveryReport))]
[JsonSerializable(typeof(BackupOverview))]
[JsonSerializable(typeof(StoppedNodeOverview))]
[JsonSerializable(typeof(IReadOnlyList<LogEntryOverview>))]
[JsonSerializable(typeof(ImportResult))]
[JsonSerializable(typeof(PruneResult))]
[JsonSerializable(typeof(IReadOnlyList<NodeRates>))]
[JsonSerializable(typeof(MachineFacts))]
[JsonSerializable(typeof(Backup))]
[JsonSerializable(typeof(IReadOnlyList<Backup>))]
[JsonSerializable(typeof(BackupVerification))]
[JsonSerializable(typeof(IReadOnlyList<HoldStatus>))]
[JsonSerializable(typeof(KeyLocation))]
[JsonSerializable(typeof(ArchiveStatus))]
[JsonSerializable(typeof(IReadOnlyList<ArchiveStatus>))]
[JsonSerializable(typeof(Change))]
[JsonSerializable(typeof(SettingValue))]
[JsonSerializable(typeof(IReadOnlyList<SettingValue>))]
[JsonSerializable(typeof(IReadOnlyList<SettingChange>))]
[JsonSerializable(typeof(FollowCheck))]
[JsonSerializable(typeof(FollowStatus))]
[JsonSerializable(typeof(IReadOnlyList<TableComparison>))]
[JsonSerializable(typeof(string))]
[JsonSerializable(typeof(JsonElement))]
internal sealed partial class CliJson : JsonSerializerContext
{
    /// <summary>The context that writes non-ASCII characters as they are, instead of as <c>\u</c> escapes.</summary>
    public static CliJson Plain => PlainHolder.Context;

    // A separate class, so that it is initialized after the generated default context regardless of file order.
    private static class PlainHolder
    {
        public static readonly CliJson Context =
            new(new JsonSerializerOptions(Default.Options) { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping });
    }
}
