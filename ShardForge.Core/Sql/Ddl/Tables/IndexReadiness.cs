using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Keeps <c>pg_index.indisready</c>, which every statement that rebuilds an index in PostgreSQL sets again.</summary>
internal static class IndexReadiness
{
    public static Table With(Table table, Func<TableIndex, bool> isChosen, bool isReady) =>
        isReady && !table.Indexes.Any(IsCleared) ? table : table with
        {
            Indexes = [.. table.Indexes.Select(index => !isChosen(index) ? index
                : index with { Marks = isReady ? index.Marks & ~IndexMarks.NotReady : index.Marks | IndexMarks.NotReady })],
        };

    /// <summary>Applies a statement for which PostgreSQL rewrites the table, and builds all its indexes anew.</summary>
    public static Table AfterRewrite(Table table) => With(table, _ => !table.IsPartitioned, isReady: true);

    /// <summary>Applies TRUNCATE, VACUUM FULL or CLUSTER, which leave unique and exclusion indexes as they are.</summary>
    public static Table AfterCopy(Table table) => With(table, index => IsSetByCopy(table, index), isReady: true);

    public static bool IsChangedByCopy(Table table) => table.Indexes.Any(index => IsSetByCopy(table, index));

    /// <summary>Does <see cref="AfterCopy"/> as further steps of a statement that otherwise leaves the table's definition alone.</summary>
    public static async ValueTask RunAfterCopyAsync(DdlContext context, Table table)
    {
        if (!IsChangedByCopy(table))
            return;
        Alter step = new(0, ObjectKind.Table, new ObjectName(0, table.Schema, table.Name), IfExists: false,
            [.. table.Indexes.Where(index => IsSetByCopy(table, index)).Select(static index => new SetIndexReady(0, index.Name, true))]);
        await context.Locks.TakeBeforeAsync(step).ConfigureAwait(false);
        await context.RunStepAsync(step).ConfigureAwait(false);
    }

    public static bool IsCleared(TableIndex index) => index.Marks.HasFlag(IndexMarks.NotReady);

    private static bool IsSetByCopy(Table table, TableIndex index) =>
        !table.IsPartitioned && index is { IsUnique: false, IsExclusion: false } && IsCleared(index);
}
