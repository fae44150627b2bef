using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace ShardForge.Common;

/// <summary>Writes a node's audit log, whose events all have the same fields. Thread-safe.</summary>
/// <remarks>The callers leave out passwords and keys. This class escapes every field, and counts the refusals of a flood.</remarks>
internal sealed partial class AuditLog(ILoggerFactory loggers, string nodeId, TimeProvider timers) : IDisposable
{
    public const string Category = "ShardForge.Audit";

    /// <summary>The actions. A stored event has its kind as its action.</summary>
    public const string Login = "login", Privilege = "privilege", Peer = "peer", Connect = "connect", Disconnect = "disconnect",
        Statement = "statement", Commit = "commit", Command = "command", Slot = "slot";

    /// <summary>The outcomes that are neither a SQLSTATE nor the name of an exception.</summary>
    public const string Ok = "ok", Started = "started", Refused = "refused", Unconfirmed = "unconfirmed";

    public const int RefusalLengthMax = 2_048;

    private const int NameLengthMax = 256, PartLengthMax = 8_192, PeriodSeconds = 10;

    private const string Fields = "Node {Node}: {Action} {Outcome}, login \"{Login}\", role \"{Role}\", database \"{Database}\", "
        + "client \"{Client}\", process {ProcessId}, commit {CommitTimestamp}: {Text}";

    private readonly ILogger _logger = loggers.CreateLogger(Category);
    private readonly AsyncLocal<AuditActor?> _administrator = new();
    private readonly Lock _gate = new();
    private (RefusalCounts Counts, ITimer End)? _period;

    /// <summary>A log that writes nothing.</summary>
    public static AuditLog None => new(NullLoggerFactory.Instance, "", TimeProvider.System);

    /// <summary>Whether the host takes the events that are not refusals.</summary>
    public bool IsEnabled => _logger.IsEnabled(LogLevel.Information);

    /// <summary>The administrator of another process whose request the calling flow serves, or null.</summary>
    public AuditActor? Administrator { get => _administrator.Value; set => _administrator.Value = value; }

    /// <summary>Who has called the administration API.</summary>
    public AuditActor Caller => Administrator ?? AuditActor.Process;

    /// <summary>Logs an event. A long text is not cut, because padding would then hide its end, but goes on in further events.</summary>
    public void Write(string action, string outcome, AuditActor actor, string text, Timestamp commit = default)
    {
        if (!IsEnabled)
            return;
        AuditActor shown = Escape(actor);
        int at = 0;
        do
        {
            string part = ShortText.Cut(text.Substring(at, Math.Min(PartLengthMax + 1, text.Length - at)), PartLengthMax);
            string escaped = LogText.Escape(part);
            LogEvent(_logger, nodeId, action, at == 0 ? outcome : "continued", shown.Login, shown.Role, shown.Database, shown.Client,
                shown.ProcessId, commit.Value, escaped);
            at += part.Length;
        }
        while (at < text.Length);
    }

    /// <summary>Logs a refusal, or only counts it if its source has had many in the last seconds.</summary>
    public void Refuse(string action, string outcome, AuditActor actor, Func<string> describe)
    {
        if (!_logger.IsEnabled(LogLevel.Warning))
            return;
        lock (_gate)
        {
            _period ??= (new RefusalCounts(), StartPeriod());
            if (!_period.Value.Counts.Add(action, actor with { Login = ShortText.Cut(actor.Login, NameLengthMax) }))
                return;
        }

        (AuditActor shown, string text) = (Escape(actor), LogText.Escape(ShortText.Cut(describe(), RefusalLengthMax)));
        LogRefusal(_logger, nodeId, action, outcome, shown.Login, shown.Role, shown.Database, shown.Client, shown.ProcessId, 0, text);
    }

    /// <summary>Runs an administrator's command. It is logged before it runs too, because it may take effect and never return.</summary>
    public async Task<T> RunCommandAsync<T>(string text, Func<Task<T>> run)
    {
        Write(Command, Started, Caller, text);
        try
        {
            T result = await run().ConfigureAwait(false);
            Write(Command, Ok, Caller, text);
            return result;
        }
        catch (Exception error)
        {
            // The message is left out, because it may quote a key or the address of a store.
            Write(Command, error.GetType().Name, Caller, text);
            throw;
        }
    }

    /// <inheritdoc cref="RunCommandAsync{T}"/>
    public Task RunCommandAsync(string text, Func<Task> run) => RunCommandAsync(text, async () =>
    {
        await run().ConfigureAwait(false);
        return true;
    });

    /// <summary>Logs the counts of the period that is under way.</summary>
    public void Dispose() => EndPeriod();

    private static AuditActor Escape(AuditActor actor) => actor with
    {
        Client = EscapeName(actor.Client),
        Login = EscapeName(actor.Login),
        Role = EscapeName(actor.Role),
        Database = EscapeName(actor.Database),
    };

    private static string EscapeName(string name) => LogText.EscapeQuoted(ShortText.Cut(name, NameLengthMax));

    private ITimer StartPeriod()
    {
        using AsyncFlowControl? flow = ExecutionContext.IsFlowSuppressed() ? null : ExecutionContext.SuppressFlow();
        return LastResort.NewTimer(timers, EndPeriod, TimeSpan.FromSeconds(PeriodSeconds), isRepeatable: true);
    }

    private void EndPeriod()
    {
        (RefusalCounts Counts, ITimer End)? period;
        lock (_gate)
            (period, _period) = (_period, null);
        period?.End.Dispose();
        foreach ((string action, AuditActor source, long count) in period?.Counts.Unlogged ?? [])
        {
            AuditActor shown = Escape(source);
            LogCount(_logger, nodeId, action, shown.Login, shown.Client, count);
        }
    }

    [LoggerMessage(EventId = 1901, Level = LogLevel.Information, Message = Fields)]
    private static partial void LogEvent(ILogger logger, string node, string action, string outcome, string login, string role,
        string database, string client, int processId, ulong commitTimestamp, string text);

    [LoggerMessage(EventId = 1902, Level = LogLevel.Warning, Message = Fields)]
    private static partial void LogRefusal(ILogger logger, string node, string action, string outcome, string login, string role,
        string database, string client, int processId, ulong commitTimestamp, string text);

    [LoggerMessage(EventId = 1903, Level = LogLevel.Warning,
        Message = "Node {Node}: {Action} refused, login \"{Login}\", client \"{Client}\": {Count} more refusals in the last 10 seconds")]
    private static partial void LogCount(ILogger logger, string node, string action, string login, string client, long count);
}
