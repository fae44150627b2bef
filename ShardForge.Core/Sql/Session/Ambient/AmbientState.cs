using System.Collections.Concurrent;
using System.Transactions;
using Microsoft.Extensions.Logging;

namespace ShardForge.Sql.Session.Ambient;

/// <summary>What flows with a node's callers: the transaction of a <see cref="TransactionScope"/>, and leadership. Thread-safe.</summary>
internal sealed partial class AmbientState(SqlEngine engine, bool? enlist)
{
    private readonly ConcurrentDictionary<Transaction, ScopeEnlistment> _scopes = new();
    private readonly AsyncLocal<LeaderTerm?> _term = new();
    private readonly bool _enlistsAll = enlist == true;
    private bool _mayWarn = enlist is null;
    private volatile bool _hasLed;

    /// <summary>The engine with which the node was opened.</summary>
    public SqlEngine Engine => engine;

    /// <summary>Whether the caller takes part in its ambient transaction.</summary>
    public bool Enlists => _enlistsAll || Term is { Enlists: true };

    /// <summary>Whether any caller may enlist, so that all sessions must stay on <see cref="Engine"/>.</summary>
    public bool MayEnlist { get => _enlistsAll || field; set; }

    /// <summary>Whether any caller can have a transaction or a term that concerns this node.</summary>
    public bool IsInUse => _enlistsAll || _hasLed;

    /// <summary>The term of leadership in which the caller runs, if any.</summary>
    public LeaderTerm? Term
    {
        get => _hasLed ? _term.Value : null;
        set => (_hasLed, _term.Value) = (true, value);
    }

    /// <summary>Returns the caller's ambient transaction if the node enlists. Call it before the first await.</summary>
    public ScopeEnlistment? FindScope()
    {
        if (Enlists)
            return Transaction.Current is { } current ? ScopeOf(current) : null;
        if (_mayWarn && IsInScope() && Interlocked.Exchange(ref _mayWarn, false))
            LogIgnoredScope(engine.Monitor.Logger);
        return null;
    }

    public ScopeEnlistment ScopeOf(Transaction transaction)
    {
        if (_scopes.TryGetValue(transaction, out ScopeEnlistment? known))
            return known;
        ScopeEnlistment scope = new(transaction.Clone(), engine);
        known = _scopes.GetOrAdd(scope.Ambient, scope);
        if (known == scope)
        {
            scope.Ambient.TransactionCompleted += (_, _) =>
            {
                scope.IsCompleted.Value = true;
                _scopes.TryRemove(scope.Ambient, out _);
            };
        }

        return known;
    }

    private static bool IsInScope()
    {
        try
        {
            return Transaction.Current is not null;
        }
        catch (InvalidOperationException)
        {
            // The scope is complete, but not disposed yet.
            return true;
        }
    }

    [LoggerMessage(EventId = 10301, Level = LogLevel.Warning,
        Message = "A call ignores its TransactionScope, and commits by itself. Set Enlist to true to take part in such transactions, "
            + "or to false to go on without this warning")]
    private static partial void LogIgnoredScope(ILogger logger);
}
