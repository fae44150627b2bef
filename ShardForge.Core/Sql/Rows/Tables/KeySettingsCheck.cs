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

    /// <summary>Checks a new row, or the new version of <paramref name="old"/>.</summary>
    /// <exception cref="SqlException">55000: the keys differ.</exception>
    public void Run(SqlValue[] row, SqlValue[]? old, EvaluationContext writer)
    {
        if (writer.Host is not { } session || IndexSettings.AreSame(layout.Dependence, layout.Settings, writer)
            || (old is not null && Enumerable.Range(0, row.Length).All(i => row[i].IsIdentical(old[i]) || !layout.DependsOn(i))))
        {
            return;
        }

        if (_ofLastWriter is not { } own || !IndexSettings.AreSame(layout.Dependence, own.Settings, writer))
        {
            _ofLastWriter = own = new IndexLayout(table, layout.Index with { Settings = IndexSettings.Of(layout.Dependence, writer) },
                table.Storage.LayoutOf(table.PrimaryKey));
        }

        if (layout.Includes(row) is var isIn && isIn == own.Includes(row) && (!isIn || HaveSameKey(own, row)))
            return;
        string problem = $"index \"{layout.Index.Name}\" is computed with {Describe(layout)}, "
            + $"but the row has another key with {Describe(own)}";
        string remedy = $"Write with the settings of the index, or run REINDEX INDEX {Identifiers.Quote(layout.Index.Name)} with yours.";

        // An index of an earlier release cannot take other settings before the upgrade is finished, and its writers have to go on.
        if (layout.Index.Settings is null)
        {
            session.NoticeOnce(SqlState.NotInRequiredState, $"{problem}, so duplicates can be missed. {remedy}");
            return;
        }

        throw new SqlException(SqlState.NotInRequiredState, problem)
        {
            SchemaName = table.Schema,
            TableName = table.Name,
            ConstraintName = layout.Index.Name,
            Hint = remedy,
        };
    }

    private static string Describe(IndexLayout index) => string.Join(" and ", IndexSettings.Of(index.Dependence, index.Settings));

    private bool HaveSameKey(IndexLayout other, SqlValue[] row) => layout.Columns.Index().All(each =>
        (layout.ValueOf(each.Index, row), other.ValueOf(each.Index, row)) is var (left, right)
        && (left.IsNull || right.IsNull ? left.IsNull == right.IsNull : each.Item.Type.Format.Compare(left, right) == 0));
}
