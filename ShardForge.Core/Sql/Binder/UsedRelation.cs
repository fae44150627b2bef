using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Binder;

/// <summary>A table or view that a statement references, with its bound columns and their ids.</summary>
internal sealed record UsedRelation(NamedTable Source, long Id, string Schema, string Name,
    IReadOnlyList<(int Id, ScopeColumn Column)> Columns);

/// <summary>A table or view whose row type a statement uses, with the bound columns and their ids.</summary>
internal sealed record UsedRowType(long Id, IReadOnlyList<(int Id, ScopeColumn Column)> Columns)
{
    /// <summary>The number of leading columns that an alias has named.</summary>
    public int AliasCount { get; init; }
}
