using System.Collections.Concurrent;
using System.Transactions;

namespace ShardForge.Sql.Session.Ambient;

/// <summary>What flows with a node's callers: the transaction of a <see cref="TransactionScope"/>, and leadership. Thread-safe.</summary>
internal sealed class AmbientState(SqlEngine engine, bool enlistsAll)
{
    private readonly ConcurrentDictionary<Transaction, ScopeEnlistment> _scopes = new();
    private readonly AsyncLocal<LeaderTerm?> _term = new();
    private volatile bool _hasLed;

    /// <summary>The engine with which the node was opened.</summary>
    public SqlEngine Engine => engine;

    /// <summary>Whether the caller takes part in its ambient transaction.</summary>
    public bool Enlists => enlistsAll || Term is { Enlists: true };

    /// <summary>Whether any caller may enlist, so that the sessions of Npgsql must stay on <see cref="Engine"/>.</summary>
    public bool MayEnlist { get => enlistsAll || field; set; }

    /// <summary>Whether new sessions of Npgsql run on the successor of <see cref="Engine"/>, so that nobody can enlist.</summary>
    public bool HasLeftEngine { get; set; }

    /// <summary>Whether any caller has run in a term of leadership.</summary>
    public bool HasLed => _hasLed;

    /// <summary>The term of leadership in which the caller runs, if any.</summary>
    public LeaderTerm? Term
    {
        get => _hasLed ? _term.Value : null;
        set => (_hasLed, _term.Value) = (true, value);
    }

    /// <summary>Returns the caller's ambient transaction if the node enlists. Call it before the first await.</summary>
    public ScopeEnlistment? FindScope() => Enlists && Transaction.Current is { } current ? ScopeOf(current) : null;

    public ScopeEnlistment ScopeOf(Transaction transaction)
    {
        if (_scopes.TryGetValue(transaction, out ScopeEnlistment? known))
            return known;
        ScopeEnlistment scope = new(transaction.Clone(), engine);
        known = _scopes.GetOrAdd(scope.Ambient, scope);
        if (known == scope)
            scope.Ambient.TransactionCompleted += (_, _) => _scopes.TryRemove(scope.Ambient, out _);
        return known;
    }
}
