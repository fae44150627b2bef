using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>Removes the fields that DROP ATTRIBUTE names from the values of a composite type, also inside arrays and other types.</summary>
internal sealed class DroppedFields(UserType composite, string[] names)
{
    private readonly int[] _kept = [.. Enumerable.Range(0, composite.Parts.Count).Where(i => !names.Contains(composite.Parts[i].Name))];

    public bool IsEmpty => _kept.Length == composite.Parts.Count;

    /// <summary>The type's new <see cref="UserType.DroppedNumbers"/>.</summary>
    public int[] Numbers => [.. Enumerable.Range(0, composite.Parts.Count).Except(_kept)
        .Select(i => ColumnEntry.NumberAt(i, composite.DroppedNumbers)).Concat(composite.DroppedNumbers).Order()];

    /// <summary>Moves the comments on the fields, which are stored by place.</summary>
    public void MoveComments(DdlContext context)
    {
        for (int i = 0; i < composite.Parts.Count; i++)
        {
            string? text = i < _kept.Length ? context.Catalog.Defined.FindComment(KeyOf(_kept[i])) : null;
            if (text == context.Catalog.Defined.FindComment(KeyOf(i)))
                continue;
            StoredEntry row = ObjectTables.RowOf(KeyOf(i), text);
            context.Store.Put(row.Key, text is null ? null : row.Value);
        }

        CommentKey KeyOf(int place) => new("pg_class", composite.Oid, place + 1);
    }

    /// <summary>Renumbers the fields that a view has recorded. A field's id is its place, and a dropped one gets 0.</summary>
    public View Follow(View view) => view with
    {
        Reads = [.. view.Reads.Select(
            read => read.Relation == composite.Id ? read with { Column = Array.IndexOf(_kept, read.Column - 1) + 1 } : read)],
    };

    /// <summary>Converts a value to <paramref name="type"/>, which is the new version of its type. Added fields are NULL.</summary>
    public SqlValue Convert(SqlValue value, SqlType type)
    {
        type = type.Base;
        if (value.IsNull || !type.Contains(composite.Oid))
            return value;
        if (type.Element is { } element)
        {
            return SqlValue.From(new SqlArray(
                element, value.Array.Lengths, value.Array.LowerBounds,
                    Array.ConvertAll(value.Array.Elements, each => Convert(each, element))));
        }

        SqlValue[] old = type.Oid == composite.Oid ? Array.ConvertAll(_kept, i => value.Record.Values[i]) : value.Record.Values;
        return ((RowTypeFormat)type.Format).Create([.. type.Fields!.Select((each, i) => Convert(old.ElementAtOrDefault(i), each.Type))]);
    }

    /// <summary>Rewrites a table for the new <paramref name="types"/>, after its stored texts have been rewritten.</summary>
    public async ValueTask RewriteAsync(DdlContext context, Table old, UserTypes types)
    {
        if (old.IsPartitioned && old.Storage.KeyColumnsOf(old.GetPartitionKey()).Any(key => key.Type.Contains(composite.Oid)))
            throw SqlException.NotSupported("DROP ATTRIBUTE of a type in a partition key");

        // The pending texts can be bound only in the new catalog, so checks and generated columns are left out of the copy.
        Table current = context.Change.GetCurrent(old.Id);
        Column[] columns =
            [.. current.Columns.Select(column => column with { Type = types.Find(column.DeclaredType.Oid)!, Missing = null })];
        Table copied = await new TableChange(context).RebuildAsync(
            old, current with { Columns = Array.ConvertAll(columns, static column => column with { Generated = null }), Checks = [] },
            new RowRewrite((row, _) => new([.. row.Select((value, i) => Convert(value, columns[i].Type))]))).ConfigureAwait(false);
        context.Change.Replace(copied, copied with { Columns = columns, Checks = current.Checks });
    }
}
