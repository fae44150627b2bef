using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog.Events;

/// <summary>Finds the tables for which <c>table_rewrite</c> fires: those that PostgreSQL would rewrite.</summary>
/// <remarks>That differs from what happens here. A new primary key moves all rows, and a wider integer type moves none.</remarks>
internal sealed class RewriteReport(DdlOutcome outcome)
{
    private const int PersistenceReason = 1, DefaultReason = 2, TypeReason = 4;

    /// <summary>Lists the tables, each with the bits of its reasons.</summary>
    public IEnumerable<(uint Table, int Reason)> Read()
    {
        IReadOnlyList<AlterAction> actions = outcome.Statement is Alter { Kind: ObjectKind.Table } alter ? alter.Actions : [];
        foreach (long id in actions.Count == 0 ? [] : outcome.Changed)
        {
            if (outcome.Before.Catalog.FindTable(id) is not { IsPartitioned: false } old
                || outcome.After.Catalog.FindTable(id) is not { } table)
            {
                continue;
            }

            int reason = (old.IsUnlogged == table.IsUnlogged ? 0 : PersistenceReason)
                | (table.Columns.Any(column => old.Columns.All(known => known.Id != column.Id) && IsFilled(column)) ? DefaultReason : 0)
                | (old.StorageId != table.StorageId && actions.Any(static each => each is SetExpression) ? DefaultReason : 0)
                | (actions.OfType<SetColumnType>().Any(set => Converts(set, old, table)) ? TypeReason : 0);
            if (reason != 0)
                yield return (Oids.Of(id), reason);

            bool IsFilled(Column column) => column is { IsHidden: false } && (HasConstraints(column.DeclaredType)
                || column is { Generated: not null, IsVirtual: false } or { SequenceId: not null }
                || (column is { Default: not null, Missing: null } && old.StorageId != table.StorageId));
        }
    }

    private static bool HasConstraints(SqlType type) => type.Definition is { IsNotNull: true } or { Checks.Count: > 0 };

    private bool Converts(SetColumnType set, Table old, Table table)
    {
        // A table that only references the altered one may have a column of the same name.
        if (old.FindColumn(set.Column) < 0 || table.FindColumn(set.Column) < 0)
            return false;
        (Column from, Column to) = (old.Columns[old.FindColumn(set.Column)], table.Columns[table.FindColumn(set.Column)]);
        if (((set.Using as CastExpression)?.Operand ?? set.Using) is { } value
            && (value is not ColumnReference { Parts: [.., var name] } || name != set.Column))
        {
            return old.StorageId != table.StorageId;
        }

        bool hasSameValues = from.Type.Oid == to.Type.Oid || (from.Type.Name, to.Type.Name) switch
        {
            ("text" or "varchar" or "xml", "text" or "varchar") or ("cidr", "inet") or ("bit", "varbit") or ("int4", "oid") => true,
            ("timestamp", "timestamptz") or ("timestamptz", "timestamp") => outcome.Before.Evaluation.TimeZone.Name is "UTC" or "Etc/UTC",
            _ => false,
        };
        return !hasSameValues || !Fits(from.Modifier, to)
            || (from.DeclaredType.Oid != to.DeclaredType.Oid && HasConstraints(to.DeclaredType));
    }

    // The modifier of a numeric has its precision in the upper half and its scale in the lower.
    private static bool Fits(int modifier, Column to) => to.Modifier == TypeModifier.None || to.Modifier == modifier
        || (modifier != TypeModifier.None && to.Modifier > modifier && to.Type.Name switch
        {
            "numeric" => (ushort)to.Modifier == (ushort)modifier,
            "varchar" or "varbit" or "time" or "timetz" or "timestamp" or "timestamptz" => true,
            _ => false,
        });
}
