using System.Diagnostics.CodeAnalysis;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Session.Clients;

/// <summary>Lets a block with a handler for <c>query_canceled</c> be cancelled without the statement around it.</summary>
internal interface ICancelTraps
{
    /// <summary>Sends cancel requests and <c>statement_timeout</c> to a new trap, whose token also follows the given one.</summary>
    CancelTrap Set(CancellationToken outer);

    /// <summary>Removes the newest trap. A cancellation that it has received and that was not caught goes on to the outer token.</summary>
    void Remove(CancelTrap trap);

    /// <summary>Cancels the running statement past all traps, because <c>transaction_timeout</c> has passed.</summary>
    void Expire();
}

/// <summary>The cancellation source of one block; see <see cref="ICancelTraps"/>.</summary>
[SuppressMessage("Design", "CA1001", Justification = "The source has no timer, and a cursor of the block may keep its token.")]
internal sealed class CancelTrap(CancellationToken outer)
{
    private readonly CancellationTokenSource _source = new();
    private CancellationTokenRegistration _link;
    private volatile SqlException? _error;

    public CancellationToken Outer => outer;

    /// <summary>The cancellation that the trap has received and that no handler has caught, or null.</summary>
    public SqlException? Error => _error;

    /// <summary>Returns the token under which the block runs.</summary>
    public CancellationToken Open()
    {
        _link = outer.UnsafeRegister(static source => ((CancellationTokenSource)source!).Cancel(), _source);
        return _source.Token;
    }

    public void Fire(SqlException error)
    {
        _error = error;
        _ = _source.CancelAsync();
    }

    public SqlException? Catch() => Interlocked.Exchange(ref _error, null);

    public void Close() => _link.Unregister();
}
