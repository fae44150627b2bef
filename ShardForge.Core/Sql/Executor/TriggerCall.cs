using ShardForge.Sql.Catalog;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor;

/// <summary>
/// What a trigger function is told about its trigger: the <c>TG_</c> variables and the type of NEW and OLD. One instance serves all rows.
/// </summary>
internal sealed record TriggerCall
{
    public required Routine Function { get; init; }

    /// <summary>Identifies the trigger. The function's statements are planned once for each trigger and relation.</summary>
    public required long TriggerId { get; init; }

    public required string Name { get; init; }

    /// <summary><c>BEFORE</c>, <c>AFTER</c> or <c>INSTEAD OF</c>.</summary>
    public required string When { get; init; }

    public required bool IsForEachRow { get; init; }

    /// <summary><c>INSERT</c>, <c>UPDATE</c>, <c>DELETE</c> or <c>TRUNCATE</c>.</summary>
    public required string Operation { get; init; }

    public required uint RelationOid { get; init; }

    public required string TableSchema { get; init; }

    public required string TableName { get; init; }

    /// <summary>The relation's row type. NEW, OLD and the function's result have one value for each of its fields.</summary>
    public required SqlType RowType { get; init; }

    public IReadOnlyList<string> Arguments { get; init; } = [];

    /// <summary>The transition tables, which the function's own statements find in <see cref="CallFrame.Transitions"/>.</summary>
    public object? Transitions { get; init; }
}

/// <summary>What the function of an event trigger is told: <c>TG_EVENT</c>, <c>TG_TAG</c>, and what the command has done.</summary>
internal sealed record EventCall(string Event, string Tag)
{
    /// <summary>The rows of <c>pg_event_trigger_ddl_commands()</c>, which are computed only if they are read.</summary>
    public Lazy<IReadOnlyList<SqlValue[]>>? Commands { get; init; }

    public IReadOnlyList<SqlValue[]>? DroppedObjects { get; init; }

    public (uint Table, int Reason)? Rewrite { get; init; }
}
