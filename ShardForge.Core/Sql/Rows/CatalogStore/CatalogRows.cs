using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>Converts catalog objects to rows of the <see cref="SystemTables"/>.</summary>
internal static class CatalogRows
{
    public static byte[] VersionKey { get; } = OfVersion(Guid.Empty, 0).Key;

    /// <summary>The key ranges of all rows that make up a <see cref="CatalogImage"/>.</summary>
    public static IReadOnlyList<PlacedRange> Ranges { get; } =
        [
            SystemTables.Everything, SecurityTables.Everything, SystemTables.RangeOf(ObjectTables.All[0].Id, ObjectTables.All[^1].Id),
            SystemTables.RangeOf(RowRuleTable.Table.Id, PublicationTable.Table.Id),
            SystemTables.RangeOf(TextSearchTables.Objects.Id, TextSearchTables.Objects.Id),
            SystemTables.RangeOf(CollationTable.Table.Id, CollationTable.Table.Id),
            DatabaseTables.Everything,
        ];

    /// <summary>Whether any key is in one of the <see cref="Ranges"/>.</summary>
    public static bool Contains(ReadOnlySpan<byte> key) => NamespaceKey.NamespaceOf(key) == KeyNamespace.Tables
        && TableIdOf(key) is > 0 and < Oids.FirstUserId && IsInRanges(key.ToArray());

    private static bool IsInRanges(byte[] key) => Ranges.Any(range => range.Keys.Contains(key));

    public static long TableIdOf(ReadOnlySpan<byte> key)
    {
        key = NamespaceKey.BytesOf(key);
        return KeyEncoding.ReadInteger(ref key);
    }

    /// <summary>Returns the id of the relation, type, routine or extension that a row defines, or null for any other row.</summary>
    public static long? FindObjectId(byte[] key)
    {
        ReadOnlySpan<byte> bytes = NamespaceKey.BytesOf(key);
        long table = KeyEncoding.ReadInteger(ref bytes);
        KeyEncoding.ReadInteger(ref bytes);
        return (table >= SystemTables.Tables.Id && table <= SystemTables.Views.Id) || table == RowRuleTable.Table.Id
            || table == CollationTable.Table.Id || table == EventTriggerTable.Table.Id || table == TextSearchTables.Objects.Id
            || table == PublicationTable.Table.Id
            || (table >= ObjectTables.Types.Id && table <= ObjectTables.Extensions.Id) ? KeyEncoding.ReadInteger(ref bytes) : null;
    }

    public static IEnumerable<StoredEntry> Of(Table table)
    {
        SqlValue id = SqlValue.From(table.Id);
        yield return Row(SystemTables.Tables, id, Text(table.Schema), Text(table.Name), SqlValue.From((long)table.NextPartId),
            table.Epoch is { } epoch ? SqlValue.From(epoch) : SqlValue.Null, SqlValue.From(table.Oid),
            SqlValue.From(table.StorageId), Texts(table.Options),
            SqlValue.From(table.IsUnlogged), SqlValue.From((long)table.ReplicaIdentity), SettingCells.Of(table.Statistics),
            SqlValue.From((long)table.Strategy), SqlValue.From(table.Parent), SettingCells.Of(table.Bound),
            SqlValue.From(table.NumberedParents is [var first, ..] ? first : 0), SqlValue.From(table.HasHadHeirs),
            table.NumberedParents is [_, _, ..]
                ? Cell.Array(SqlTypes.Int8, table.NumberedParents.Skip(1).Select(SqlValue.From)) : SqlValue.Null,
            table.DroppedNumbers is [] ? SqlValue.Null
                : Cell.Array(SqlTypes.Int4, table.DroppedNumbers.Select(static number => Cell.Number(number))),
            table.Home == SlotRange.All ? SqlValue.Null : SettingCells.Of(table.Home),
            table.Colocation is { } colocation ? SqlValue.From(colocation) : SqlValue.Null,
            table.MoveCount == 0 ? SqlValue.Null : Cell.Number(table.MoveCount),
            table.IsByParent ? SqlValue.From(true) : SqlValue.Null);
        for (int i = 0; i < table.Columns.Count; i++)
        {
            Column column = table.Columns[i];
            yield return Row(
                SystemTables.Columns, id, SqlValue.From((long)column.Id), SqlValue.From((long)i), Text(column.Name),
                    SqlValue.From((long)column.DeclaredType.Oid),
                SqlValue.From((long)column.Modifier), SqlValue.From(column.IsNotNull), SqlValue.From(column.IsHidden),
                    SqlValue.From((long)column.Identity),
                Text(column.Default), Text(column.Missing), column.SequenceId is { } sequence ? SqlValue.From(sequence) : SqlValue.Null,
                Text(column.Generated),
                SettingCells.Of(column.Settings),
                Collation.Store(column.DeclaredType.OwnCollation), SqlValue.From(column.IsInherited),
                SqlValue.From((long)column.Dimensions), column.IsVirtual ? SqlValue.From(true) : SqlValue.Null);
        }

        foreach (TableIndex index in table.Indexes)
            yield return Of(table.Id, index);
        foreach (TableCheckConstraint check in table.Checks)
        {
            yield return Row(SystemTables.Constraints, id, SqlValue.From((long)check.Id), Text(check.Name), Text(check.Condition),
                SqlValue.From(check.Oid), SqlValue.From(check.IsValidated), SqlValue.From(check.IsInherited),
                SqlValue.From(check.IsNoInherit));
        }

        foreach (ForeignKey key in table.ForeignKeys)
        {
            yield return Row(SystemTables.References, id, SqlValue.From((long)key.Id), Text(key.Name), Numbers(key.Columns),
                SqlValue.From(key.ReferencedTable), Numbers(key.ReferencedColumns), SqlValue.From(key.IsMatchFull),
                SqlValue.From((long)key.OnUpdate), SqlValue.From((long)key.OnDelete), Numbers(key.OnDeleteColumns),
                SqlValue.From((long)key.Timing), SqlValue.From(key.IsValidated),
                SqlValue.From(key.Oid), SqlValue.From(key.Parent));
        }
    }

    public static StoredEntry Of(long table, TableIndex index) => Row(
        SystemTables.Indexes, SqlValue.From(table), SqlValue.From((long)index.Id), Text(index.Name), SqlValue.From(index.IsUnique),
        SqlValue.From(index.IsConstraint), SqlValue.From(SqlArray.Of(SqlTypes.Int4, [.. index.Columns.SelectMany(ToNumbers)])),
        SqlValue.From(index.Oid), SqlValue.From(index.StorageId), Texts(index.Columns.Select(static column => column.Expression)),
        Texts(index.Columns.Select(static column => column.ClassText)), Numbers(index.Included), Text(index.Condition),
        Numbers(index.PlacedBy), SqlValue.From((long)index.Timing), SqlValue.From(index.IsNullsNotDistinct),
        SqlValue.From(index.IsHash), Texts(index.Options), Text(index.DataVersion),
        SqlValue.From((long)index.Marks), Text(index.Method), index.IsExclusion ? Texts(index.Operators) : SqlValue.Null,
        SqlValue.From(index.Parent), Text(index.CollationVersion),
        index.StatisticsTargets.Count == 0 ? SqlValue.Null : Numbers(index.StatisticsTargets),
        index.Settings is null ? SqlValue.Null : Texts(index.Settings));

    private static SqlValue Numbers(IReadOnlyList<int> numbers) =>
        SqlValue.From(SqlArray.Of(SqlTypes.Int4, [.. numbers.Select(static number => SqlValue.From((long)number))]));

    /// <summary>Encodes an index column as its column id, followed by 1 for descending + 2 for NULLS FIRST + 4 × its collation.</summary>
    private static IEnumerable<SqlValue> ToNumbers(IndexColumn column) =>
        [SqlValue.From((long)column.ColumnId), SqlValue.From((column.IsDescending ? 1L : 0) + (column.IsNullsFirst ? 2 : 0)
            + (column.Collation << 2))];

    public static byte[] KeyOfSequence(long id) => SystemTables.Sequences.Storage.KeyOf([SqlValue.From(id)]);

    public static StoredEntry Of(Sequence sequence) => Row(
        SystemTables.Sequences, SqlValue.From(sequence.Id), Text(sequence.Schema), Text(sequence.Name), SqlValue.From(sequence.Start),
        SqlValue.From(sequence.Increment), SqlValue.From(sequence.Min), SqlValue.From(sequence.Max), SqlValue.From(sequence.IsCycle),
        SqlValue.From(sequence.OwnerTable), SqlValue.From(sequence.StateId), SqlValue.From((long)sequence.OwnerColumn),
        SqlValue.From((long)sequence.Type.Oid), SqlValue.From(sequence.Cache),
        sequence.IsUnlogged ? SqlValue.From(true) : SqlValue.Null);

    public static StoredEntry Of(View view) => Row(SystemTables.Views, view.ToRow());

    private static SqlValue Texts(IEnumerable<string?> texts) =>
        SqlValue.From(SqlArray.Of(SqlTypes.Text, [.. texts.Select(Text)]));

    public static StoredEntry OfSchema(string name, long oid) => Row(SystemTables.Schemas, Text(name), SqlValue.From(oid));

    public static bool AreEqual(Table left, Table right) => ReferenceEquals(left, right)
        || Of(left).SelectMany(static row => row.Key.Concat(row.Value!))
            .SequenceEqual(Of(right).SelectMany(static row => row.Key.Concat(row.Value!)));

    public static StoredEntry OfVersion(Guid version, long nextId, long number = 0) => Row(SystemTables.Version,
        SqlValue.From(0L), SqlValue.From(version), SqlValue.From(nextId), number == 0 ? SqlValue.Null : SqlValue.From(number));

    public static (Guid Version, long NextId, long Number) ReadVersion(byte[] value)
    {
        SqlValue[] row = SystemTables.Version.Storage.Read(VersionKey, value);
        return (row[1].Uuid, row[2].Integer, row[3].IsNull ? 0 : row[3].Integer);
    }

    private static SqlValue Text(string? text) => text is null ? SqlValue.Null : SqlValue.From(text);

    private static StoredEntry Row(Table table, params SqlValue[] values) =>
        new(table.Storage.KeyOf(values), table.Storage.ValueOf(values, transaction: 0));
}
