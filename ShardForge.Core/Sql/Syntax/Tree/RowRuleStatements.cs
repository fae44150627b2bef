namespace ShardForge.Sql.Syntax.Tree;

/// <summary>When and for what a trigger fires. The values are the bits of <c>pg_trigger.tgtype</c>.</summary>
[Flags]
internal enum TriggerType
{
    /// <summary>AFTER, FOR EACH STATEMENT.</summary>
    None = 0,
    Row = 1,
    Before = 2,
    Insert = 4,
    Delete = 8,
    Update = 16,
    Truncate = 32,
    InsteadOf = 64,
}

/// <summary>With which <c>session_replication_role</c> a trigger fires, as the letters of <c>pg_trigger.tgenabled</c>.</summary>
internal enum TriggerMode
{
    Always = 'A',
    Disabled = 'D',
    Origin = 'O',
    Replica = 'R',
}

/// <summary>The values are the letters of <c>pg_policy.polcmd</c>.</summary>
internal enum PolicyCommand
{
    All = '*',
    Insert = 'a',
    Delete = 'd',
    Select = 'r',
    Update = 'w',
}

/// <summary>The base class of statements about the trigger, rule or policy <paramref name="Name"/> of a relation.</summary>
internal abstract record RowRuleStatement(int Position, ObjectKind Kind, string Name, ObjectName Table) : ObjectStatement(Position);

internal sealed record CreateTrigger(int Position, string Name, ObjectName Table, TriggerType Type, ObjectName Function)
    : RowRuleStatement(Position, ObjectKind.Trigger, Name, Table)
{
    public bool IsReplaced { get; init; }

    public bool IsConstraint { get; init; }

    public bool IsDeferrable { get; init; }

    public bool IsInitiallyDeferred { get; init; }

    /// <summary>The FROM table of a constraint trigger.</summary>
    public ObjectName? Referenced { get; init; }

    /// <summary>The columns of UPDATE OF.</summary>
    public IReadOnlyList<string> Columns { get; init; } = [];

    public IReadOnlyList<(bool IsNew, string Name)> Transitions { get; init; } = [];

    /// <summary>The text of the WHEN condition.</summary>
    public string? Condition { get; init; }

    public IReadOnlyList<string> Arguments { get; init; } = [];
}

/// <summary>CREATE POLICY, or ALTER POLICY, which leaves a part that is null unchanged. The conditions are texts.</summary>
internal sealed record DefinePolicy(int Position, string Name, ObjectName Table, bool IsNew)
    : RowRuleStatement(Position, ObjectKind.Policy, Name, Table)
{
    public bool IsRestrictive { get; init; }

    public PolicyCommand Command { get; init; } = PolicyCommand.All;

    public IReadOnlyList<string>? Roles { get; init; }

    public string? Using { get; init; }

    public string? Check { get; init; }
}

/// <summary>CREATE RULE. <paramref name="Event"/> is none for ON SELECT. The condition and the actions are texts.</summary>
internal sealed record CreateRule(int Position, string Name, ObjectName Table, TriggerType Event, bool IsReplaced)
    : RowRuleStatement(Position, ObjectKind.Rule, Name, Table)
{
    public string? Condition { get; init; }

    public bool IsInstead { get; init; }

    public IReadOnlyList<string> Actions { get; init; } = [];
}

/// <summary>CREATE EVENT TRIGGER. <paramref name="Filters"/> has the parts of the WHEN clause.</summary>
internal sealed record CreateEventTrigger(int Position, string Name, string Event, IReadOnlyList<OptionItem> Filters, ObjectName Function)
    : ObjectStatement(Position);

/// <summary>ENABLE or DISABLE RULE.</summary>
internal sealed record SetRuleMode(int Position, TriggerMode Mode, string Name) : AlterAction(Position);

internal sealed record RenameRowRule(int Position, ObjectKind Kind, string Name, ObjectName Table, string NewName)
    : RowRuleStatement(Position, Kind, Name, Table);

internal sealed record DropRowRule(int Position, ObjectKind Kind, string Name, ObjectName Table, bool IfExists)
    : RowRuleStatement(Position, Kind, Name, Table);

/// <summary>
/// ENABLE or DISABLE TRIGGER. <paramref name="Name"/> is null for USER and ALL, of which ALL also covers the checks of constraints.
/// </summary>
internal sealed record SetTriggerMode(int Position, TriggerMode Mode, string? Name, bool IsAll) : AlterAction(Position);

/// <summary>ENABLE or DISABLE ROW LEVEL SECURITY, or with <paramref name="IsForce"/>, FORCE or NO FORCE.</summary>
internal sealed record SetRowSecurity(int Position, bool IsForce, bool IsOn) : AlterAction(Position);
