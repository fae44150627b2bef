using System.Collections.Concurrent;
using System.Diagnostics;
using System.Runtime.CompilerServices;
using System.Transactions;
using ShardForge.Common;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Ambient;

namespace ShardForge.Sql.PgWire;

/// <summary>The ambient state with which code in this process has started an Npgsql command.</summary>
internal sealed record NpgsqlCaller(Activity Command, ScopeEnlistment? Scope, LeaderTerm? Term)
{
    private readonly StrongBox<bool>? _isScopeCompleted = Scope?.IsCompleted;

    /// <summary>Whether the command's scope is still open. This holds after the command too, when <see cref="Scope"/> is null.</summary>
    public bool IsInOpenScope => _isScopeCompleted is { Value: false };
}

/// <summary>Tells the connections of the private listener who has sent their commands. Thread-safe.</summary>
/// <remarks>
/// The wire protocol has no field for a trace, an ambient transaction or a term of leadership. But Npgsql starts an activity for each
/// command on its caller's thread, and tags it with the backend's process id before it sends anything. Listening for those activities
/// needs no reference to Npgsql. It begins only once the node traces, enlists or leads.
/// </remarks>
internal sealed class NpgsqlCallers(SqlEngine engine) : IDisposable
{
    private readonly ConcurrentDictionary<Activity, NpgsqlCaller> _running = new();

    // The last command of each connection, by process id. Its bytes may still be in the socket when its caller has given up.
    private readonly ConcurrentDictionary<int, NpgsqlCaller?> _last = new();
    private readonly Lock _gate = new();
    private volatile ActivityListener? _listener;
    private bool _isDisposed;

    /// <summary>The directory of the listener's socket, once it listens.</summary>
    public string? Host { get; set; }

    /// <summary>The directory of the socket in the host's connection strings, once a client has come through that.</summary>
    public string? SharedHost { get; set; }

    private bool IsNeeded => (Host ?? SharedHost) is not null && (engine.Ambient.IsInUse || CallTracing.Source.HasListeners());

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
                Sample = (ref _) => IsNeeded ? ActivitySamplingResult.AllData : ActivitySamplingResult.None,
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
        foreach ((Activity command, NpgsqlCaller caller) in _running)
        {
            if (ProcessIdOf(command) == processId)
                return caller;
        }

        return _last.GetValueOrDefault(processId);
    }

    public void Dispose()
    {
        lock (_gate)
            _isDisposed = true;
        _listener?.Dispose();
    }

    // The second tag is that of Npgsql before version 10.
    private int? ProcessIdOf(Activity command) =>
        command.GetTagItem("server.address") is string host && host != Host && host != SharedHost ? null
        : (command.GetTagItem("db.npgsql.connection_id") ?? command.GetTagItem("db.connection_id")) as int?;

    private void OnStarted(Activity command) => _running[command] = new NpgsqlCaller(command, FindScope(), engine.Ambient.Term);

    private void OnStopped(Activity command)
    {
        if (_running.TryGetValue(command, out NpgsqlCaller? caller) && ProcessIdOf(command) is { } processId
            && _last.TryGetValue(processId, out NpgsqlCaller? earlier))
        {
            _last.TryUpdate(processId, caller with { Scope = null }, earlier);
        }

        _running.TryRemove(command, out _);
    }

    private ScopeEnlistment? FindScope()
    {
        try
        {
            return engine.Ambient.Enlists ? engine.Ambient.FindScope() : null;
        }
        catch (Exception error) when (error is InvalidOperationException or TransactionException)
        {
            // The scope is over. A listener must not fail the command, which may be for another server.
            return null;
        }
    }
}
