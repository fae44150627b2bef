using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

/// <summary>Stores a list of records in one column of a system table, as an array of a composite type.</summary>
internal static class StoredLists
{
    public static SqlType ListOf(params SqlType[] fields) =>
        UserTypes.CreateComposite("shardforge", "item", SqlTypes.Record.Oid, [.. fields.Select(static type => new TypeField("", type))])
            .Array;

    public static SqlValue Pack<T>(IEnumerable<T> items, Func<T, SqlValue[]> fields) =>
        Cell.Array(SqlTypes.Record, items.Select(item => SqlValue.From(new SqlRecord([], fields(item)))));

    public static T[] Unpack<T>(SqlValue list, Func<SqlValue[], T> item) =>
        [.. list.Array.Elements.Select(each => item(each.Record.Values))];
}
