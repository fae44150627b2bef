using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using System.Transactions;
using ShardForge.Common;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Ambient;

namespace ShardForge.Sql.PgWire;

/// <summary>The ambient state with which code in this process has started an Npgsql command.</summary>
internal sealed record NpgsqlCaller(Activity Command, ScopeEnlistment? Scope, LeaderTerm? Term)
{
    /// <summary>If the activity has opened an enlisting connection in a scope, the hash code that identifies its transaction.</summary>
    public int? OpenedIn { get; private init; }

    /// <summary>Whether the connection takes part in scopes, or null if its data source has a name that does not tell.</summary>
    public bool? Enlists => Command.GetTagItem("db.npgsql.data_source") is string name && name.Contains("Host=", StringComparison.Ordinal)
        ? !name.Contains("Enlist=False", StringComparison.OrdinalIgnoreCase) : null;

    /// <summary>Whether this is Npgsql 11 or later.</summary>
    public bool MayLoseBegin =>
        int.TryParse(Command.Source.Version?.Split('.')[0], CultureInfo.InvariantCulture, out int major) && major > 10;

    /// <summary>Returns what is remembered after the activity has ended, which must not keep the scope's writes alive.</summary>
    public NpgsqlCaller Ended() => this with
    {
        Scope = null,
        OpenedIn = Scope is not null && Command.GetTagItem("db.query.text") is null && MayLoseBegin && Enlists == true
            ? Scope.Ambient.GetHashCode() : null,
    };
}

/// <summary>Tells the connections of the private listener who has sent their commands. Thread-safe.</summary>
/// <remarks>
/// The wire protocol has no field for a trace, an ambient transaction or a term of leadership. But Npgsql starts an activity for each
/// command on its caller's thread, and tags it with the backend's process id before it sends anything. Listening for those activities
/// needs no reference to Npgsql. Npgsql creates an activity only if a listener asks for it, so unless the node traces or has led, a
/// command outside a scope costs one look at the ambient transaction.
/// </remarks>
internal sealed class NpgsqlCallers(SqlEngine engine) : IDisposable
{
    private readonly ConcurrentDictionary<Activity, NpgsqlCaller> _running = new();

    // The last command of each connection, by process id. Its bytes may still be in the socket when its caller has given up.
    private readonly ConcurrentDictionary<int, NpgsqlCaller?> _last = new();
    private readonly Lock _gate = new();
    private volatile ActivityListener? _listener;
    private volatile string[] _hosts = [];
    private int _runningCount;
    private bool _isDisposed;

    private bool IsNeeded => _hosts.Length > 0 && (engine.Ambient.Enlists || WantsAll);

    // A command without a term has to replace the connection's last one too.
    private bool WantsAll => engine.Ambient.HasLed || CallTracing.Source.HasListeners();

    /// <summary>Adds the directory of a socket that leads to the node. Several hosts may share a node, as those of a test do.</summary>
    public void AddHost(string directory)
    {
        lock (_gate)
            _hosts = [.. _hosts.Union([directory], StringComparer.Ordinal)];
    }

    public void ListenIfNeeded()
    {
        if (_listener is not null || !IsNeeded)
            return;
        lock (_gate)
        {
            if (_listener is not null || _isDisposed)
                return;
            ActivityListener listener = new()
            {
                ShouldListenTo = static source => source.Name == "Npgsql",
                Sample = (ref _) => WantsAll || FindScope() is not null ? ActivitySamplingResult.AllData : ActivitySamplingResult.None,
                ActivityStarted = OnStarted,
                ActivityStopped = OnStopped,
            };
            ActivitySource.AddActivityListener(listener);
            _listener = listener;
        }
    }

    public void Add(int processId)
    {
        _last[processId] = null;
        ListenIfNeeded();
    }

    public void Remove(int processId) => _last.TryRemove(processId, out _);

    /// <summary>Returns the caller of a connection's running command, or else of its last one.</summary>
    public NpgsqlCaller? Find(int processId)
    {
        ListenIfNeeded();
        if (_listener is null)
            return null;
        if (Volatile.Read(ref _runningCount) > 0)
        {
            foreach ((Activity command, NpgsqlCaller caller) in _running)
            {
                if (ProcessIdOf(command) == processId)
                    return caller;
            }
        }

        return _last.GetValueOrDefault(processId);
    }

    /// <summary>Whether Npgsql 11 has opened and enlisted a connection in a scope, and has finished no command on it since.</summary>
    public bool IsNewIn(int processId, ScopeEnlistment scope) =>
        _last.GetValueOrDefault(processId)?.OpenedIn == scope.Ambient.GetHashCode();

    public void Dispose()
    {
        lock (_gate)
            _isDisposed = true;
        _listener?.Dispose();
    }

    // The second tag is that of Npgsql before version 10.
    private int? ProcessIdOf(Activity command) =>
        command.GetTagItem("server.address") is string host && Array.IndexOf(_hosts, host) < 0 ? null
        : (command.GetTagItem("db.npgsql.connection_id") ?? command.GetTagItem("db.connection_id")) as int?;

    // These two are also called for the activities that another listener has asked for.
    private void OnStarted(Activity command)
    {
        ScopeEnlistment? scope = FindScope();
        if ((scope is not null || WantsAll) && _running.TryAdd(command, new NpgsqlCaller(command, scope, engine.Ambient.Term)))
            Interlocked.Increment(ref _runningCount);
    }

    private void OnStopped(Activity command)
    {
        if (!_running.TryGetValue(command, out NpgsqlCaller? caller))
            return;
        if (ProcessIdOf(command) is { } processId && _last.TryGetValue(processId, out NpgsqlCaller? earlier))
            _last.TryUpdate(processId, caller.Ended(), earlier);
        if (_running.TryRemove(command, out _))
            Interlocked.Decrement(ref _runningCount);
    }

    private ScopeEnlistment? FindScope()
    {
        try
        {
            return engine.Ambient.FindScope();
        }
        catch (Exception error) when (error is InvalidOperationException or TransactionException)
        {
            // The scope is over. A listener must not fail the command, which may be for another server.
            return null;
        }
    }
}
