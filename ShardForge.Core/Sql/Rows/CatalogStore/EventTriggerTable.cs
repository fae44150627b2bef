using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>The system table that stores event triggers.</summary>
internal static class EventTriggerTable
{
    public static readonly Table Table = SystemTables.Define(66, "event_triggers", 1, ("id", SqlTypes.Int8), ("name", SqlTypes.Text),
        ("event", SqlTypes.Text), ("function", SqlTypes.Oid), ("mode", SqlTypes.Int2), ("tags", SqlTypes.Text.Array));

    public static StoredEntry RowOf(EventTrigger trigger) => SecurityTables.Row(Table, Number(trigger.Id), Text(trigger.Name),
        Text(trigger.Event), Number(trigger.Function), Number((long)trigger.Mode), Cell.Array(SqlTypes.Text, trigger.Tags.Select(Text)));

    public static EventTrigger FromRow(SqlValue[] row) => new(row[0].Integer, row[1].Text, row[2].Text, (uint)row[3].Integer)
    {
        Mode = (TriggerMode)row[4].Integer,
        Tags = [.. row[5].Array.Elements.Select(static tag => tag.Text)],
    };
}
