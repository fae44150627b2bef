using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Catalog.StoredLists;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>
/// Converts column settings, extended statistics and partition bounds to and from cells of the <see cref="SystemTables"/>. NULL stands
/// for none, as in the rows of older versions.
/// </summary>
internal static class SettingCells
{
    public static SqlType SettingsType { get; } = ListOf(SqlTypes.Int4, SqlTypes.Text, SqlTypes.Text, SqlTypes.Text.Array);

    public static SqlType StatisticsType { get; } = ListOf(
        SqlTypes.Int8, SqlTypes.Text, SqlTypes.Text, SqlTypes.Text, SqlTypes.Int4.Array, SqlTypes.Text.Array, SqlTypes.Int4, SqlTypes.Text);

    public static SqlValue Of(ColumnSettings settings) => settings == ColumnSettings.None ? SqlValue.Null
        : Pack([settings], static each => [Number(each.StatisticsTarget), Text(each.Storage), Text(each.Compression), Of(each.Options)]);

    public static ColumnSettings ToSettings(SqlValue cell) => cell.IsNull ? ColumnSettings.None
        : Unpack(cell, static each => new ColumnSettings((int)each[0].Integer, TextOf(each[1]), TextOf(each[2]), TextsOf(each[3])))[0];

    public static SqlValue Of(IReadOnlyList<ExtendedStatistics> statistics) => statistics.Count == 0 ? SqlValue.Null
        : Pack(statistics, static each =>
        [
            Number(each.Id), Text(each.Schema), Text(each.Name), Text(each.Kinds),
            Cell.Array(SqlTypes.Int4, each.Columns.Select(static id => Number(id))), Of(each.Expressions), Number(each.Target),
            Text(each.Comment),
        ]);

    public static ExtendedStatistics[] ToStatistics(SqlValue cell) => cell.IsNull ? [] : Unpack(cell, static each => new ExtendedStatistics(
        each[0].Integer, each[1].Text, each[2].Text, each[3].Text, [.. each[4].Array.Elements.Select(static id => (int)id.Integer)],
        TextsOf(each[5]))
    {
        Target = (int)each[6].Integer,
        Comment = TextOf(each[7]),
    });

    public static SqlValue Of(IReadOnlyList<BoundDatum> bound) => bound.Count == 0 ? SqlValue.Null
        : Pack(bound, static each => [Number(each.Infinity), each.Stored is null ? SqlValue.Null : SqlValue.From(each.Stored)]);

    public static BoundDatum[] ToBound(SqlValue cell) =>
        cell.IsNull ? [] : Unpack(cell, static each => new BoundDatum((int)each[0].Integer, each[1].IsNull ? null : each[1].Bytes));

    public static SqlValue Of(SlotRange? home) =>
        home is { } slots ? Cell.Array(SqlTypes.Int4, [Number(slots.First), Number(slots.Last)]) : SqlValue.Null;

    /// <summary>Returns the cell of a database's home, which the slots of its former home follow during a move (R281).</summary>
    public static SqlValue Of(SlotRange? home, SlotRange? former) => home is not { } now || former is not { } was ? Of(home)
        : Cell.Array(SqlTypes.Int4, [Number(now.First), Number(now.Last), Number(was.First), Number(was.Last)]);

    public static SlotRange? ToFormerHome(SqlValue cell) => !cell.IsNull && cell.Array.Elements is [_, _, var first, var last]
        ? new SlotRange((ushort)first.Integer, (ushort)last.Integer) : null;

    public static SlotRange? ToHome(SqlValue cell) =>
        cell.IsNull ? null : new SlotRange((ushort)cell.Array.Elements[0].Integer, (ushort)cell.Array.Elements[1].Integer);

    private static SqlValue Of(IReadOnlyList<string> texts) => Cell.Array(SqlTypes.Text, texts.Select(Text));

    private static string? TextOf(SqlValue value) => value.IsNull ? null : value.Text;

    private static string[] TextsOf(SqlValue array) => [.. array.Array.Elements.Select(static each => each.Text)];
}
