using System.Runtime.CompilerServices;
using System.Text.Json;
using System.Text.Json.Serialization;
using ShardForge.Backup;
using ShardForge.Sql;
using ShardForge.Sql.Syntax;

namespace ShardForge.Admin;

/// <summary>A request from an admin client to a node.</summary>
/// <remarks>
/// An unknown field fails the request: an older node must not ignore a field that means "only if" or "dry run". So a new field is sent
/// only if it is set.
/// </remarks>
[JsonUnmappedMemberHandling(JsonUnmappedMemberHandling.Disallow)]
internal sealed record AdminRequest
{
    public required AdminCommand Command { get; init; }

    public byte[]? Key { get; init; }

    /// <summary>The inclusive start of the key range, or null for the first key.</summary>
    public byte[]? Start { get; init; }

    /// <summary>The exclusive end of the key range, or null for no upper bound.</summary>
    public byte[]? End { get; init; }

    public bool Reverse { get; init; }

    public int? Limit { get; init; }

    public DateTimeOffset? At { get; init; }

    public ulong? AtTimestamp { get; init; }

    public TimeSpan? MaxStaleness { get; init; }

    public IReadOnlyList<AdminWrite>? Writes { get; init; }

    public int? Shard { get; init; }

    public string? Node { get; init; }

    public long? TaskId { get; init; }

    public int? ProcessId { get; init; }

    public bool DryRun { get; init; }

    public bool Commits { get; init; }

    /// <summary>Whether the client of a SQL request takes the data of <c>COPY … TO STDOUT</c>. An older one would drop it.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public bool TakesCopyData { get; init; }

    /// <summary>Whether a drain request ends the drain, so that the node may lead again, or a cancel request the session.</summary>
    public bool Ends { get; init; }

    /// <summary>A folder on the machine of the node.</summary>
    public string? Folder { get; init; }

    /// <summary>The id of a store that the client lends, used instead of a folder.</summary>
    public string? Store { get; init; }

    public string? Chain { get; init; }

    public IReadOnlyList<string>? Tables { get; init; }

    public string? Database { get; init; }

    public string? TargetDatabase { get; init; }

    public bool Full { get; init; }

    /// <summary>Whether a backup or restore sends progress frames before its answer.</summary>
    public bool TellsProgress { get; init; }

    public long? BytesPerSecond { get; init; }

    /// <summary>The passphrase of an encrypted backup. It is never logged.</summary>
    public string? Passphrase { get; init; }

    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public bool Unencrypted { get; init; }

    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public bool AcceptDifferences { get; init; }

    /// <summary>The name of a hold, a setting, or an archive's store.</summary>
    public string? Name { get; init; }

    /// <summary>The SQL statements to run, or the value of a setting (null for its default).</summary>
    public string? Text { get; init; }

    /// <summary>
    /// The next chunk of COPY data, or null at the end of the data. The response to a chunk says whether the statement accepts more.
    /// </summary>
    public byte[]? Data { get; init; }

    /// <summary>The requester, as the client states it. It is informational and never used for authorization.</summary>
    public string? By { get; init; }

    /// <summary>The store of a backup, restore or archive. It and the options are not sent (<see cref="BackupRequests"/>).</summary>
    internal IObjectStore? Objects { get; init; }

    internal BackupOptions? Backup { get; init; }

    internal RestoreOptions? Restore { get; init; }

    internal ArchiveOptions? Archive { get; init; }

    public static T Needed<T>(T? field, [CallerArgumentExpression(nameof(field))] string name = "")
        where T : class => field ?? throw Missing(name);

    public static T Needed<T>(T? field, [CallerArgumentExpression(nameof(field))] string name = "")
        where T : struct => field ?? throw Missing(name);

    public static string Filled(string? field, [CallerArgumentExpression(nameof(field))] string name = "") =>
        string.IsNullOrEmpty(field) ? throw Missing(name) : field;

    public KeyRange GetRange() =>
        End is not null ? KeyRange.Between(Start ?? [], End) : Start is [_, ..] ? KeyRange.From(Start) : KeyRange.All;

    public Timestamp? GetTimestamp() => AtTimestamp is { } timestamp ? new Timestamp(timestamp) : null;

    private static ArgumentException Missing(string expression) =>
        new($"The request has no '{JsonNamingPolicy.CamelCase.ConvertName(expression.Split('.')[^1])}'. Nothing was done.");
}

/// <summary>The result of a request, with the type by which <see cref="AdminJson"/> knows it.</summary>
internal readonly record struct AdminAnswer(object Value, Type Type);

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
    Statements,
    ResetStatements,
    SlowStatements,
    Sessions,
    CancelSession,
    Events,
    RecordAction,
    Locate,
    Watch,
    Compact,
    StartArchive,
    Archives,
    StopArchive,
    DrainNode,
    CopyFrom,
    Tasks,
    CancelTask,
    Metrics = 42,
    Check,
    Backups,
    BackupNow,

    // These are commands of their own, because an older node would ignore the database and use the default one.
    OpenDatabase,
    TablesInDatabase,
    RestoreDatabase,

    FinishUpgrade,
    Databases,
    StartPurge,
    PurgeStatus,
    CancelPurge,
    Adopt,
}

/// <summary>The result of a backup or restore.</summary>
internal sealed record AdminBackup(
    string Chain, string Name, bool IsFull, ulong Timestamp, long Keys, long Bytes, IReadOnlyList<string>? Warnings = null)
{
    /// <summary>The total number of keys of a restore.</summary>
    public long TotalKeys { get; init; }

    public long TotalBytes { get; init; }
}

/// <summary>A put, or a delete if the value is null.</summary>
internal sealed record AdminWrite(byte[] Key, byte[]? Value, long LifeMilliseconds = 0);

internal sealed record AdminValue(byte[]? Value);

/// <summary>An element of the change feed.</summary>
internal sealed record AdminChanges(ulong Position, IReadOnlyList<AdminChange> Changes);

/// <summary>A change of one key; a null value is a delete.</summary>
internal sealed record AdminChange(byte[] Key, byte[]? Value, DateTimeOffset? ExpiresAt);

internal sealed record AdminEntry(byte[] Key, byte[] Value, DateTimeOffset? ExpiresAt);

/// <summary>The error reply to a failed request.</summary>
/// <param name="Error">Name of the exception's type.</param>
/// <param name="Message">The exception's message.</param>
/// <param name="IsTransient">Whether a retry may succeed.</param>
internal sealed record AdminFailure(string Error, string Message, bool IsTransient)
{
    /// <summary>The SQL error fields, if a statement failed.</summary>
    public AdminSqlFailure? Sql { get; init; }

    public static AdminFailure Of(Exception error) =>
        new(error.GetType().Name, error.Message, error is ShardForgeException { IsTransient: true })
        {
            Sql = (error as ShardForgeSqlException)?.InnerException is SqlException sql
                ? new AdminSqlFailure(sql.SqlState, sql.Message, sql.Position, sql.Detail, sql.Hint, sql.Where) : null,
        };

    /// <summary>Recreates the exception on the client, with its original type if callers distinguish that type.</summary>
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

/// <summary>The fields of a SQL error, as PostgreSQL's clients receive them.</summary>
internal sealed record AdminSqlFailure(string State, string Message, int Position, string? Detail, string? Hint, string? Where = null);

/// <summary>The source-generated JSON serializer of the admin protocol.</summary>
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
[JsonSerializable(typeof(PurgeReport))]
[JsonSerializable(typeof(PurgeStatus))]
[JsonSerializable(typeof(ClusterOverview))]
[JsonSerializable(typeof(IReadOnlyList<LockOverview>))]
[JsonSerializable(typeof(IReadOnlyList<SessionLockList>))]
[JsonSerializable(typeof(IReadOnlyList<ShardPing>))]
[JsonSerializable(typeof(DataVerification))]
[JsonSerializable(typeof(IReadOnlyList<NodeMetrics>))]
[JsonSerializable(typeof(ConsistencyReport))]
[JsonSerializable(typeof(BackupOverview))]
[JsonSerializable(typeof(NodeReport))]
[JsonSerializable(typeof(NodeHealthReport))]
[JsonSerializable(typeof(ServiceReport))]
[JsonSerializable(typeof(IReadOnlyList<BackgroundTaskStatus>))]
[JsonSerializable(typeof(string))]
[JsonSerializable(typeof(bool))]
[JsonSerializable(typeof(StoreCall))]
[JsonSerializable(typeof(StoreReply))]
[JsonSerializable(typeof(ArchiveStatus))]
[JsonSerializable(typeof(IReadOnlyList<ArchiveStatus>))]
[JsonSerializable(typeof(SqlPart))]
[JsonSerializable(typeof(KeyLocation))]
[JsonSerializable(typeof(AdminChanges))]
[JsonSerializable(typeof(IReadOnlyList<DatabaseOverview>))]
[JsonSerializable(typeof(IReadOnlyList<TableOverview>))]
[JsonSerializable(typeof(ClusterListing<StatementOverview>))]
[JsonSerializable(typeof(ClusterListing<SlowStatement>))]
[JsonSerializable(typeof(ClusterListing<SessionOverview>))]
[JsonSerializable(typeof(ClusterListing<ClusterEvent>))]
[JsonSerializable(typeof(IReadOnlyList<SettingValue>))]
[JsonSerializable(typeof(IReadOnlyList<SettingChange>))]
internal sealed partial class AdminJson : JsonSerializerContext;
