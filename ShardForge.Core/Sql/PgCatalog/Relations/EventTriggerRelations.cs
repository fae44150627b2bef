using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary><c>pg_event_trigger</c>, and the functions that tell an event trigger what its command has done.</summary>
internal static class EventTriggerRelations
{
    private const string ProtocolViolated = "39P03";

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>(StringComparer.Ordinal)
    {
        ["pg_event_trigger"] = new SystemRows<EventTrigger>(static server => server.Catalog.Defined.EventTriggers)
        {
            ["oid"] = static each => Number(each.Oid),
            ["evtname"] = static each => Text(each.Name),
            ["evtevent"] = static each => Text(each.Event),
            ["evtfoid"] = static each => Number(each.Function),
            ["evtenabled"] = static each => Letter((char)each.Mode),
            ["evttags"] = static each => each.Tags.Count == 0 ? SqlValue.Null : Cell.Array(SqlTypes.Text, each.Tags.Select(Text)),
        }.With("evtowner", static (each, context) => Number(context.Server!.Catalog.Security.OwnerOf(each.Oid))),
    };

    public static void AddTo(FunctionCatalog catalog)
    {
        (string, SqlType)[] address = [("classid", SqlTypes.Oid), ("objid", SqlTypes.Oid), ("objsubid", SqlTypes.Int4)];
        catalog.AddRows("pg_event_trigger_ddl_commands() record", static _ => static (_, context) =>
            (EventOf(context) ?? throw Misplaced("ddl_commands", "an")).Commands?.Value ?? [],
            [
                .. address, ("command_tag", SqlTypes.Text), ("object_type", SqlTypes.Text), ("schema_name", SqlTypes.Text),
                ("object_identity", SqlTypes.Text), ("in_extension", SqlTypes.Boolean), ("command", SqlTypes.DdlCommand),
            ]);
        catalog.AddRows("pg_event_trigger_dropped_objects() record", static _ => static (_, context) =>
            EventOf(context)?.DroppedObjects ?? throw Misplaced("dropped_objects", "a sql_drop"),
            [
                .. address, ("original", SqlTypes.Boolean), ("normal", SqlTypes.Boolean), ("is_temporary", SqlTypes.Boolean),
                ("object_type", SqlTypes.Text), ("schema_name", SqlTypes.Text), ("object_name", SqlTypes.Text),
                ("object_identity", SqlTypes.Text), ("address_names", SqlTypes.Text.Array), ("address_args", SqlTypes.Text.Array),
            ]);
        catalog.Add("pg_event_trigger_table_rewrite_oid() oid", static (_, context) =>
            Number(EventOf(context)?.Rewrite?.Table ?? throw Misplaced("table_rewrite_oid", "a table_rewrite")), Volatility.Volatile);
        catalog.Add("pg_event_trigger_table_rewrite_reason() int4", static (_, context) =>
            Number(EventOf(context)?.Rewrite?.Reason ?? throw Misplaced("table_rewrite_reason", "a table_rewrite")), Volatility.Volatile);
    }

    private static EventCall? EventOf(EvaluationContext context) => context.Frame?.Event as EventCall;

    private static SqlException Misplaced(string function, string trigger) =>
        new(ProtocolViolated, $"pg_event_trigger_{function}() can only be called in {trigger} event trigger function");
}
