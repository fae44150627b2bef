using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Catalog;

/// <summary>The triggers, rules and row-level security of a table or view. A relation without any has no instance.</summary>
internal sealed record RowRules(long Relation)
{
    /// <summary>The triggers in the order of their names, in which they fire.</summary>
    public IReadOnlyList<Trigger> Triggers { get; init; } = [];

    /// <summary>The policies in the order of their names. They apply only if <see cref="HasRowSecurity"/>.</summary>
    public IReadOnlyList<Policy> Policies { get; init; } = [];

    /// <summary>The rules of CREATE RULE in the order of their names, in which they apply.</summary>
    public IReadOnlyList<RewriteRule> Rewrites { get; init; } = [];

    public bool HasRowSecurity { get; init; }

    /// <summary>Whether the policies also apply to the table's owner.</summary>
    public bool ForcesRowSecurity { get; init; }

    /// <summary>
    /// The oids of the foreign keys and deferrable constraints that changes to this table do not check, after DISABLE TRIGGER ALL.
    /// </summary>
    public IReadOnlyList<long> DisabledConstraints { get; init; } = [];

    public bool IsEmpty =>
        this is { Triggers: [], Policies: [], Rewrites: [], HasRowSecurity: false, ForcesRowSecurity: false, DisabledConstraints: [] };

    public IEnumerable<RowRule> All => Triggers.Concat<RowRule>(Policies).Concat(Rewrites);

    public RowRule? Find(ObjectKind kind, string name) => All.FirstOrDefault(each => each.Kind == kind && each.Name == name);

    /// <summary>Adds a trigger, rule or policy, or replaces the one with its id.</summary>
    public RowRules With(RowRule rule) => With(All.Where(each => each.Id != rule.Id).Append(rule));

    public RowRules Without(RowRule rule) => With(All.Where(each => each.Id != rule.Id));

    public RowRules With(IEnumerable<RowRule> rules)
    {
        RowRule[] sorted = [.. rules.OrderBy(static each => each.Name, StringComparer.Ordinal)];
        return this with
        {
            Triggers = [.. sorted.OfType<Trigger>()],
            Policies = [.. sorted.OfType<Policy>()],
            Rewrites = [.. sorted.OfType<RewriteRule>()],
        };
    }
}

/// <summary>The stored condition of a trigger, rule or policy, or the action of a rule, with schema-qualified names.</summary>
/// <remarks>
/// <paramref name="Alias"/> is the name by which a policy's text knows its table, which may have been renamed since. It is empty for a
/// trigger or rule, whose text has OLD and NEW instead.
/// </remarks>
internal sealed record RuleCondition(string Text, string Alias)
{
    public bool IsAction { get; init; }

    /// <summary>Whether the text of a rule refers to OLD or NEW.</summary>
    public bool ReadsRow { get; init; }
}

/// <summary>A trigger, a rule or a policy.</summary>
internal abstract record RowRule(long Id, string Name)
{
    public abstract ObjectKind Kind { get; }

    public abstract IEnumerable<RuleCondition> Conditions { get; }

    /// <summary>The name of the <c>pg_catalog</c> table that lists such objects.</summary>
    public string Class => Kind == ObjectKind.Trigger ? "pg_trigger" : Kind == ObjectKind.Rule ? "pg_rewrite" : "pg_policy";

    public abstract RowRule WithTexts(Func<RuleCondition, string> change);

    protected static RuleCondition? Change(RuleCondition? condition, Func<RuleCondition, string> change) =>
        condition is null ? null : condition with { Text = change(condition) };
}

internal sealed record Trigger(long Id, string Name, TriggerType Type) : RowRule(Id, Name)
{
    /// <summary>The oid of a user-defined function, or of one of <see cref="BuiltInFunctions"/>.</summary>
    public required uint Function { get; init; }

    public TriggerMode Mode { get; init; } = TriggerMode.Origin;

    /// <summary>The ids of the columns of UPDATE OF.</summary>
    public IReadOnlyList<int> Columns { get; init; } = [];

    public IReadOnlyList<string> Arguments { get; init; } = [];

    public RuleCondition? When { get; init; }

    public string? OldTable { get; init; }

    public string? NewTable { get; init; }

    /// <summary>The id of the constraint of a constraint trigger, or 0.</summary>
    public long Constraint { get; init; }

    /// <summary>The id of the FROM table of a constraint trigger, or 0.</summary>
    public long Referenced { get; init; }

    public ConstraintTiming Timing { get; init; }

    /// <summary>The id of the partitioned table's row trigger of which this is a partition's copy, or 0.</summary>
    public long Parent { get; init; }

    public static IReadOnlyDictionary<uint, string> BuiltInFunctions { get; } = new Dictionary<uint, string>
    {
        [1_291] = "suppress_redundant_updates_trigger",
        [3_752] = "tsvector_update_trigger",
        [3_753] = "tsvector_update_trigger_column",
    };

    public override ObjectKind Kind => ObjectKind.Trigger;

    public override IEnumerable<RuleCondition> Conditions => When is null ? [] : [When];

    public bool IsForEachRow => Has(TriggerType.Row);

    public bool IsAfter => !Has(TriggerType.Before | TriggerType.InsteadOf);

    /// <summary><c>BEFORE</c>, <c>AFTER</c> or <c>INSTEAD OF</c>.</summary>
    public string TimeWords => IsAfter ? "AFTER" : Has(TriggerType.Before) ? "BEFORE" : "INSTEAD OF";

    /// <summary>The operations that fire the trigger.</summary>
    public IEnumerable<TriggerType> Operations =>
        ((TriggerType[])[TriggerType.Insert, TriggerType.Delete, TriggerType.Update, TriggerType.Truncate]).Where(Has);

    public static string WordOf(TriggerType operation) => operation.ToString().ToUpperInvariant();

    public bool Has(TriggerType anyOf) => (Type & anyOf) != TriggerType.None;

    public override RowRule WithTexts(Func<RuleCondition, string> change) => this with { When = Change(When, change) };
}

internal sealed record RewriteRule(long Id, string Name, TriggerType Event, bool IsInstead) : RowRule(Id, Name)
{
    public TriggerMode Mode { get; init; } = TriggerMode.Origin;

    public RuleCondition? Where { get; init; }

    public IReadOnlyList<RuleCondition> Actions { get; init; } = [];

    public override ObjectKind Kind => ObjectKind.Rule;

    public override IEnumerable<RuleCondition> Conditions => Where is null ? Actions : [Where, .. Actions];

    /// <summary>Whether the rule takes the place of the whole statement.</summary>
    public bool IsAlwaysInstead => IsInstead && Where is null;

    // An unchanged rule keeps its list, so that it stays equal to itself.
    public override RowRule WithTexts(Func<RuleCondition, string> change)
    {
        RuleCondition[] actions = [.. Actions.Select(action => Change(action, change)!)];
        return this with { Where = Change(Where, change), Actions = actions.SequenceEqual(Actions) ? Actions : actions };
    }
}

internal sealed record Policy(long Id, string Name, PolicyCommand Command, bool IsRestrictive) : RowRule(Id, Name)
{
    /// <summary>The oids of the roles to which the policy applies, with 0 for PUBLIC.</summary>
    public required IReadOnlyList<uint> Roles { get; init; }

    public RuleCondition? Using { get; init; }

    public RuleCondition? Check { get; init; }

    public override ObjectKind Kind => ObjectKind.Policy;

    public override IEnumerable<RuleCondition> Conditions => new[] { Using, Check }.OfType<RuleCondition>();

    public override RowRule WithTexts(Func<RuleCondition, string> change) =>
        this with { Using = Change(Using, change), Check = Change(Check, change) };
}
