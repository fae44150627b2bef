using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Binder;

/// <summary>Holds back a privilege error while a statement or a CTE is bound. A CTE that nothing references needs no privileges.</summary>
internal sealed class DeferredDenial
{
    private bool _isClosed;
    private SqlException? _first;

    /// <summary>Throws the error, unless <paramref name="deferred"/> is still collecting errors.</summary>
    public static void Raise(DeferredDenial? deferred, SqlException error)
    {
        if (deferred is null or { _isClosed: true })
            throw error;
        deferred._first ??= error;
    }

    /// <summary>
    /// Binds a statement, and then raises its first privilege error. PostgreSQL checks the privileges on relations when the statement runs,
    /// so a mistake in its text, or a policy that refers to itself, is reported first.
    /// </summary>
    public static T RaiseAfter<T>(BindContext plan, Func<T> bind)
    {
        (DeferredDenial? outer, DeferredDenial own) = (plan.Denial, new DeferredDenial());
        plan.Denial = own;
        try
        {
            T bound = bind();
            return own._first is null ? bound : throw own._first;
        }
        catch (SqlException error) when (own._first is { } first && first != error
            && error.SqlState is SqlState.InsufficientPrivilege or not ['4', '2', ..])
        {
            throw own._first;
        }
        finally
        {
            own.Close();
            plan.Denial = outer;
        }
    }

    /// <returns>The first error, which each reference to the CTE has to raise, or null.</returns>
    public SqlException? Close()
    {
        _isClosed = true;
        return _first;
    }
}
