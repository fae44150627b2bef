using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Tables;

/// <summary>Guards a unique or exclusion index against a writer whose settings give a row another key than the index does.</summary>
/// <remarks>
/// An index that allows one row for each day in UTC would take two for one day in Berlin, at 00:30 and at 23:30. If no row is written whose
/// keys differ, the constraint holds for both. Thread-safe.
/// </remarks>
internal sealed class KeySettingsCheck(Table table, IndexLayout layout)
{
    private IndexLayout? _ofLastWriter;

    /// <summary>
    /// Whether this is a unique index of a release that recorded no settings. Its rows were never checked, so a writer with other settings
    /// has to scan them for duplicates (<see cref="OutdatedEntries"/>).
    /// </summary>
    public bool ScansForDuplicates => layout.Index is { IsUnique: true, Settings: null };

    /// <summary>Returns the index as a writer's settings would compute it, or null if those are the index's own.</summary>
    /// <remarks>Its keys are guard keys (<see cref="TableStorage"/>), which can be locked without meeting an entry.</remarks>
    public IndexLayout? FindLayoutOf(EvaluationContext writer) =>
        writer.Host is null || IndexSettings.AreSame(layout.Dependence, layout.Settings, writer) ? null
        : _ofLastWriter is { } known && IndexSettings.AreSame(layout.Dependence, known.Settings, writer) ? known
        : _ofLastWriter = new IndexLayout(table,
            layout.Index with { Settings = IndexSettings.Of(layout.Dependence, writer), StorageId = -layout.Index.StorageId },
            table.Storage.LayoutOf(table.PrimaryKey));

    /// <summary>Checks a new row, or the new version of <paramref name="old"/>.</summary>
    /// <exception cref="SqlException">55000: the keys differ.</exception>
    public void Run(SqlValue[] row, SqlValue[]? old, EvaluationContext writer)
    {
        if (ScansForDuplicates || FindLayoutOf(writer) is not { } own
            || (old is not null && Enumerable.Range(0, row.Length).All(i => row[i].IsIdentical(old[i]) || !layout.DependsOn(i))))
        {
            return;
        }

        if (layout.Includes(row) is var isIn && isIn == own.Includes(row) && (!isIn || HaveSameKey(own, row)))
            return;
        string problem = $"index \"{layout.Index.Name}\" is computed with {Describe(layout)}, "
            + $"but the row has another key with {Describe(own)}";
        throw new SqlException(SqlState.NotInRequiredState, problem)
        {
            SchemaName = table.Schema,
            TableName = table.Name,
            ConstraintName = layout.Index.Name,
            Hint = $"Write with the settings of the index, or run REINDEX INDEX {Identifiers.Quote(layout.Index.Name)} with yours.",
        };
    }

    private static string Describe(IndexLayout index) => string.Join(" and ", IndexSettings.Of(index.Dependence, index.Settings));

    private bool HaveSameKey(IndexLayout other, SqlValue[] row) => layout.Columns.Index().All(each =>
        (layout.ValueOf(each.Index, row), other.ValueOf(each.Index, row)) is var (left, right)
        && (left.IsNull || right.IsNull ? left.IsNull == right.IsNull : each.Item.Type.Format.Compare(left, right) == 0));
}
