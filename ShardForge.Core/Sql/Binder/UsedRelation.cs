using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Binder;

/// <summary>A table or view that a statement references, with its bound columns and their ids.</summary>
internal sealed record UsedRelation(NamedTable Source, long Id, string Schema, string Name,
    IReadOnlyList<(int Id, ScopeColumn Column)> Columns);

/// <summary>A table or view whose row type a statement uses, with the bound columns and their ids.</summary>
internal sealed record UsedRowType(long Id, IReadOnlyList<(int Id, ScopeColumn Column)> Columns);

/// <summary>A function in FROM, or those of one ROWS FROM, with the row types among its columns.</summary>
internal sealed record UsedFunctions(ScopeTable Table, TableAlias? Alias, List<UsedRowType> RowTypes);
