using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Binder;

/// <summary>Holds back a privilege error while a CTE is bound, because a CTE that nothing references needs no privileges.</summary>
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

    /// <returns>The first error, which each reference to the CTE has to raise, or null.</returns>
    public SqlException? Close()
    {
        _isClosed = true;
        return _first;
    }
}
