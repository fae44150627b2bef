using System.Text.Json;
using System.Text.Json.Serialization;
using ShardForge.Backup;
using ShardForge.Sql;
using ShardForge.Sql.Language;

namespace ShardForge.Admin;

/// <summary>What a program asks a node to do, over its own connection.</summary>
/// <remarks>
/// A field that the node does not know refuses the request: one that says "only if", or "do not really", must not be passed over.
/// </remarks>
[JsonUnmappedMemberHandling(JsonUnmappedMemberHandling.Disallow)]
internal sealed record AdminRequest
{
    public required AdminCommand Command { get; init; }

    public byte[]? Key { get; init; }

    /// <summary>Of a scan: first key; null: from the beginning.</summary>
    public byte[]? Start { get; init; }

    /// <summary>Of a scan: the first key behind it; null: to the last one.</summary>
    public byte[]? End { get; init; }

    public bool Reverse { get; init; }

    public int? Limit { get; init; }

    public DateTimeOffset? At { get; init; }

    public ulong? AtTimestamp { get; init; }

    public TimeSpan? MaxStaleness { get; init; }

    public IReadOnlyList<AdminWrite>? Writes { get; init; }

    public int? Shard { get; init; }

    public string? Node { get; init; }

    public bool DryRun { get; init; }

    public bool Commits { get; init; }

    /// <summary>Of a node that is drained: it may lead again.</summary>
    public bool Ends { get; init; }

    /// <summary>A folder on the machine of the node.</summary>
    public string? Folder { get; init; }

    /// <summary>In the place of a folder: a store that the program lends, by its id.</summary>
    public string? Store { get; init; }

    public string? Chain { get; init; }

    public IReadOnlyList<string>? Tables { get; init; }

    public bool Full { get; init; }

    /// <summary>Of a backup or restore: parts before the answer say how far it is.</summary>
    public bool TellsProgress { get; init; }

    public long? BytesPerSecond { get; init; }

    /// <summary>For an encrypted backup. Never logged.</summary>
    public string? Passphrase { get; init; }

    /// <summary>Of a hold, a setting, or the store of an archive.</summary>
    public string? Name { get; init; }

    /// <summary>Value of a setting, null: its default; or statements of SQL.</summary>
    public string? Text { get; init; }

    /// <summary>The next data of COPY; null ends the data. The answer to data says whether the statement takes more.</summary>
    public byte[]? Data { get; init; }

    /// <summary>Who asks, as the program says. For people: nothing is decided by it.</summary>
    public string? By { get; init; }
}

internal enum AdminCommand
{
    None = 0,
    Status,
    Locks,
    Ping,
    Get,
    Scan,
    Write,
    MoveLeader,
    SplitShard,
    RemoveNode,
    Verify,
    Backup,
    Restore,
    DropHold,
    Settings,
    SettingHistory,
    SetSetting,
    Sql,
    Tables,
    Locate,
    Watch,
    Compact,
    StartArchive,
    Archives,
    StopArchive,
    DrainNode,
    CopyFrom,
}

/// <summary>What a backup is, and what was restored.</summary>
internal sealed record AdminBackup(
    string Chain, string Name, bool IsFull, ulong Timestamp, long Keys, long Bytes, IReadOnlyList<string>? Warnings = null)
{
    /// <summary>Of a restore; null from an older node.</summary>
    public long? TotalKeys { get; init; }

    public long? TotalBytes { get; init; }
}

/// <summary>A put, or with a value of null a delete.</summary>
internal sealed record AdminWrite(byte[] Key, byte[]? Value, long LifeMilliseconds = 0);

internal sealed record AdminValue(byte[]? Value);

/// <summary>An element of the change feed.</summary>
internal sealed record AdminChanges(ulong Position, IReadOnlyList<AdminChange> Changes);

/// <summary>With a value of null a delete.</summary>
internal sealed record AdminChange(byte[] Key, byte[]? Value, DateTimeOffset? ExpiresAt);

internal sealed record AdminEntry(byte[] Key, byte[] Value, DateTimeOffset? ExpiresAt);

/// <summary>Why a request was not carried out.</summary>
/// <param name="Error">Name of the exception's type.</param>
/// <param name="Message">For people.</param>
/// <param name="IsTransient">Whether it may go well later.</param>
internal sealed record AdminFailure(string Error, string Message, bool IsTransient)
{
    /// <summary>Of a statement that failed.</summary>
    public AdminSqlFailure? Sql { get; init; }

    public static AdminFailure Of(Exception error) =>
        new(error.GetType().Name, error.Message, error is ShardForgeException { IsTransient: true })
        {
            Sql = (error as ShardForgeSqlException)?.InnerException is SqlException sql
                ? new AdminSqlFailure(sql.SqlState, sql.Message, sql.Position, sql.Detail, sql.Hint, sql.Where) : null,
        };

    /// <summary>The same error here, as far as a caller tells them apart.</summary>
    public Exception ToException() => Error switch
    {
        nameof(ShardForgeSqlException) when Sql is { } sql => new ShardForgeSqlException(
            new SqlException(sql.State, sql.Message, sql.Position) { Detail = sql.Detail, Hint = sql.Hint, Where = sql.Where }),
        nameof(InvalidOperationException) => new InvalidOperationException(Message),
        nameof(ArgumentException) => new ArgumentException(Message),
        nameof(ArgumentOutOfRangeException) => new ArgumentOutOfRangeException(null, Message),
        nameof(MajorityAtRiskException) => new MajorityAtRiskException(Message),
        nameof(ShardUnavailableException) => new ShardUnavailableException(Message),
        nameof(OverloadedException) => new OverloadedException(Message),
        nameof(OutcomeUnknownException) => new OutcomeUnknownException(Message),
        nameof(HistoryGoneException) => new HistoryGoneException(Message),
        nameof(ConfigurationException) => new ConfigurationException("Request", Message),
        nameof(FeatureNotReadyException) => new FeatureNotReadyException(Message),
        _ => new ShardForgeException(Message, IsTransient),
    };
}

/// <summary>What PostgreSQL's clients are told of an error.</summary>
internal sealed record AdminSqlFailure(string State, string Message, int Position, string? Detail, string? Hint, string? Where = null);

/// <summary>How the messages of administration become JSON, without reflection.</summary>
[JsonSourceGenerationOptions(
    PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase, UseStringEnumConverter = true,
        DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull)]
[JsonSerializable(typeof(AdminRequest))]
[JsonSerializable(typeof(AdminValue))]
[JsonSerializable(typeof(AdminBackup))]
[JsonSerializable(typeof(BackupProgress))]
[JsonSerializable(typeof(IReadOnlyList<AdminEntry>))]
[JsonSerializable(typeof(AdminFailure))]
[JsonSerializable(typeof(AdminAction))]
[JsonSerializable(typeof(ClusterOverview))]
[JsonSerializable(typeof(IReadOnlyList<LockOverview>))]
[JsonSerializable(typeof(IReadOnlyList<SessionLockList>))]
[JsonSerializable(typeof(IReadOnlyList<ShardPing>))]
[JsonSerializable(typeof(DataVerification))]
[JsonSerializable(typeof(NodeReport))]
[JsonSerializable(typeof(string))]
[JsonSerializable(typeof(bool))]
[JsonSerializable(typeof(StoreCall))]
[JsonSerializable(typeof(StoreReply))]
[JsonSerializable(typeof(ArchiveStatus))]
[JsonSerializable(typeof(IReadOnlyList<ArchiveStatus>))]
[JsonSerializable(typeof(SqlPart))]
[JsonSerializable(typeof(KeyLocation))]
[JsonSerializable(typeof(AdminChanges))]
[JsonSerializable(typeof(IReadOnlyList<TableOverview>))]
[JsonSerializable(typeof(IReadOnlyList<SettingValue>))]
[JsonSerializable(typeof(IReadOnlyList<SettingChange>))]
internal sealed partial class AdminJson : JsonSerializerContext;
