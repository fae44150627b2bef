using System.Data.Common;
using System.Transactions;
using Microsoft.Extensions.Logging;
using ShardForge.Sql.Rows;

namespace ShardForge.Tests.Simulation;

/// <summary>What a fault allows clients to see, by docs/failures.md.</summary>
[Flags]
internal enum Effects
{
    None = 0,

    /// <summary>Shards can be unavailable, outcomes unknown, and locks and sessions lost.</summary>
    Outage = 1,

    /// <summary>Threads can be held up, so that a call is late for its deadline.</summary>
    Delay = 2,

    FullDisk = 4,

    /// <summary>Replicas can stop, and a node can fail to open.</summary>
    FailingDisk = 8,

    /// <summary>Old versions can be gone.</summary>
    LostHistory = 16,

    /// <summary>Some node may be refused by the cluster.</summary>
    Refusal = 32,

    /// <summary>Tables get new storage, which resets their feeds and conflicts with open transactions.</summary>
    Rewrite = 64,

    /// <summary>Statements can be cancelled, also while they commit, and sessions ended.</summary>
    Interruption = 128,

    /// <summary>A replica can have a corrupt file.</summary>
    Corruption = 256,

    /// <summary>A transaction can keep a row lock that it has given up, because the release has timed out.</summary>
    KeptLock = 512,

    /// <summary>Requests to an object store can fail.</summary>
    StoreOutage = 1_024,

    /// <summary>A replica can differ from the others.</summary>
    Divergence = 1 << 16,
}

/// <summary>Fails the run if a call or a node fails in a way that the manual does not allow for the faults that were in force.</summary>
internal static class ErrorJudge
{
    public const string LostConnection = "08006", UnknownOutcome = "40003", Cancelled = "cancelled";

    private const string Stopped = "stopped";
    private const int CorruptionEvent = 1064, DivergenceEvent = 1068, ArchiveGapEvent = 9002, FailedBackupEvent = 9011;

    /// <summary>How long a fault can be felt after its repair. The longest lease is 15 s, and a call may have waited for its end.</summary>
    public static readonly TimeSpan Aftermath = TimeSpan.FromSeconds(30);

    // Log events that only a bug explains: unexpected errors of handlers and loops, corruption, and replicas that differ.
    private static readonly int[] s_bugEvents = [CorruptionEvent, DivergenceEvent, 2007, 2009, 3021, 3022, 3106, 10001];

    private static readonly List<Period> s_periods = [];

    public static bool HasDiskFault => (Since(Scheduler.RunningTime) & (Effects.FullDisk | Effects.FailingDisk)) != Effects.None;

    public static void Reset() => s_periods.Clear();

    /// <summary>Notes that a fault is in force, until the result is disposed.</summary>
    public static IDisposable Begin(Effects effects)
    {
        Period period = new(effects);
        s_periods.Add(period);
        return new Undo(() => period.FeltUntil = Scheduler.RunningTime + Aftermath);
    }

    /// <summary>Returns the effects of the faults that could be felt at some moment from a running time until now.</summary>
    public static Effects Since(TimeSpan begun) =>
        s_periods.Aggregate(Effects.None, (all, period) => period.FeltUntil >= begun ? all | period.Effects : all);

    /// <summary>Waits until no fault that was repaired can be felt.</summary>
    public static Task UntilAftermathEndsAsync() => Task.Delay(s_periods.Where(static period => period.FeltUntil != TimeSpan.MaxValue)
        .Select(static period => period.FeltUntil - Scheduler.RunningTime).Append(TimeSpan.Zero).Max() + TimeSpan.FromSeconds(1));

    /// <summary>Returns the SQLSTATE of an error, or a name for one that has none.</summary>
    public static string CodeOf(Exception error) => error switch
    {
        DbException { SqlState: { } state } => state,
        TransactionException { InnerException: { } cause } => CodeOf(cause),
        OperationCanceledException => Cancelled,
        ObjectDisposedException => Stopped,
        ShardForgeException => ErrorTranslation.Translate(error)!.SqlState,
        _ => error.GetType().Name,
    };

    /// <summary>Whether a SQLSTATE says that a statement with a valid syntax does not fit the objects or the rows.</summary>
    public static bool IsInvalid(string code) => code is "55000" or "55006" or "55P04" or "0A000" or "0LP01" or "3F000" or "2BP01"
        or ['2', '2' or '3', _, _, _] or (['4', '2', _, _, _] and not "42601");

    public static bool Allows(Client client, CallKind kind, string code, Effects effects, bool wasCancelled) => code switch
    {
        "57014" or Cancelled or "57P01" or LostConnection or UnknownOutcome when kind.HasFlag(CallKind.Sql)
            && effects.HasFlag(Effects.Interruption) => code != UnknownOutcome || kind.HasFlag(CallKind.Writes),
        _ when kind.HasFlag(CallKind.MayBeInvalid) && IsInvalid(code) => true,
        "40001" => kind.HasFlag(CallKind.MayConflict) || effects.HasFlag(Effects.Outage) || effects.HasFlag(Effects.Rewrite),
        "40P01" => kind.HasFlag(CallKind.MayDeadlock) || (effects & (Effects.Rewrite | Effects.KeptLock)) != Effects.None,
        "57014" or "55P03" => kind.HasFlag(CallKind.MayTimeOut),
        "23503" or "23505" or "23514" or "23P01" => kind.HasFlag(CallKind.MayViolateConstraint),
        "57P03" or LostConnection when (kind.HasFlag(CallKind.Endless) || client is { UsesWire: true, Listens: true })
            && effects.HasFlag(Effects.LostHistory) => true,    // a listener has lost its feed
        "57P03" or "57P01" or "53000" or "25P04" or "25006" or LostConnection => effects.HasFlag(Effects.Outage),
        UnknownOutcome => kind.HasFlag(CallKind.Writes) && (effects.HasFlag(Effects.Outage) || effects.HasFlag(Effects.LostHistory)),
        "53100" => effects.HasFlag(Effects.FullDisk),
        "72000" => effects.HasFlag(Effects.LostHistory),
        "55000" => client.Node.MayBeRefused || (client.UsesWire && effects.HasFlag(Effects.Refusal)),
        nameof(IOException) => kind.HasFlag(CallKind.UsesStore) && effects.HasFlag(Effects.StoreOutage),
        Cancelled => wasCancelled,
        Stopped => client.Node.IsStopping,
        _ => false,
    };

    public static void JudgeOpen(NodeProcess node, Exception error)
    {
        if (!node.IsStopping && !HasDiskFault && !NeedsStore(node, error) && !(node.MayBeRefused && error is ShardForgeException))
            Report.Fail($"{node.Process.Name} cannot open its node, although its disk and settings are sound: {error}");
    }

    public static void JudgeLiveness(NodeProcess node, string failure)
    {
        if (!node.IsStopping && !HasDiskFault && !node.MayBeRefused)
            Report.Fail($"{node.Process.Name} fails its liveness check, although its disk and settings are sound: {failure}");
    }

    public static void JudgeLog(NodeProcess node, LogLevel level, int id, string text, Exception? error)
    {
        if ((id == CorruptionEvent || error?.GetBaseException() is CorruptionException)
            && Since(Scheduler.RunningTime).HasFlag(Effects.Corruption))
            return;
        if (id == DivergenceEvent && Since(Scheduler.RunningTime).HasFlag(Effects.Divergence))
            return;
        bool isBug = s_bugEvents.Contains(id) || error is NullReferenceException or IndexOutOfRangeException or InvalidCastException;
        Effects effects = Since(Scheduler.RunningTime);
        bool isExplained = NeedsStore(node, error)
            || (id == FailedBackupEvent && (effects & (Effects.Outage | Effects.LostHistory)) != Effects.None)
            || (id == ArchiveGapEvent && (Since(TimeSpan.Zero) & (Effects.LostHistory | Effects.FullDisk)) != Effects.None);
        if (isBug || (level >= LogLevel.Error && !isExplained && !node.IsStopping && !HasDiskFault && !node.MayBeRefused))
            Report.Fail($"{node.Process.Name} logs event {id}, which no fault explains: {text} {error}");
    }

    // The first start with cold storage tries the store, whether it opens a directory or takes one over.
    private static bool NeedsStore(NodeProcess node, Exception? error) => error is ConfigurationException { InnerException: IOException }
        && !node.Machine.Disk.HasUsedColdStorage && Since(Scheduler.RunningTime).HasFlag(Effects.StoreOutage);

    private sealed class Period(Effects effects)
    {
        public Effects Effects => effects;

        public TimeSpan FeltUntil { get; set; } = TimeSpan.MaxValue;
    }
}
