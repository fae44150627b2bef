using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>Derives the internal triggers that <c>pg_trigger</c> shows for foreign keys and deferrable keys.</summary>
/// <remarks>
/// PostgreSQL checks these constraints in triggers, and tools read their rows to find out whether the checks are disabled. A constraint has
/// four ids of its own for them. A partition of the referenced table has no constraint, so its ids are hashed into a range above those.
/// </remarks>
internal static class InternalTriggers
{
    private const long FirstId = 1L << 29, FirstHashedId = 1L << 30, HashedConstraintsMax = 250_000_000;
    private const uint Recheck = 1_250, CheckInsert = 1_644, CheckUpdate = 1_645;

    /// <summary>Returns the id of the constraint from which a trigger's id is derived, or null if that is not possible.</summary>
    public static long? ConstraintOf(long trigger) => trigger is >= FirstId and < FirstHashedId ? (trigger - FirstId) / 4 : null;

    public static bool IsInternal(long trigger) => trigger >= FirstId;

    public static IEnumerable<Trigger> Of(Table table, CatalogImage catalog)
    {
        foreach (TableIndex index in table.Indexes.Where(static index => index.IsDeferrable))
        {
            yield return Create($"{(index.IsDeclaredPrimary ? "PK" : "Unique")}_ConstraintTrigger", index.Oid, IdOf(index.Oid, 0),
                TriggerType.Insert | TriggerType.Update, Recheck, index.Timing) with
            {
                Parent = index.Parent == 0 ? 0 : IdOf(index.Parent, 0),
            };
        }

        // The copy of a foreign key in a partition of the referencing table has only the triggers that check its own rows.
        foreach ((Table child, ForeignKey key) in catalog.ReferencesTo(table.Id).Where(static each => each.Key.Parent == 0))
        {
            yield return OfAction(child, key, TriggerType.Delete, key.OnDelete, kind: 0);
            yield return OfAction(child, key, TriggerType.Update, key.OnUpdate, kind: 1);
        }

        foreach (ForeignKey key in table.ForeignKeys)
        {
            yield return OfCheck(key, TriggerType.Insert, CheckInsert, kind: 2);
            yield return OfCheck(key, TriggerType.Update, CheckUpdate, kind: 3);
        }

        Trigger OfAction(Table child, ForeignKey key, TriggerType operation, ReferentialAction action, int kind) =>
            Create("RI_ConstraintTrigger_a", key.Oid, IdIn(table.Id, key, kind), operation, FunctionOf(action) + (uint)kind,
                action == ReferentialAction.NoAction ? key.Timing : ConstraintTiming.Immediate) with
            {
                Referenced = child.Id,
                Parent = key.ReferencedTable == table.Id ? 0 : IdIn(table.Parent, key, kind),
            };

        Trigger OfCheck(ForeignKey key, TriggerType operation, uint function, int kind) =>
            Create("RI_ConstraintTrigger_c", key.Oid, IdOf(key.Oid, kind), operation, function, key.Timing) with
            {
                Referenced = key.ReferencedTable,
                Parent = key.Parent == 0 ? 0 : IdOf(key.Parent, kind),
            };

        Trigger Create(string name, long constraint, long id, TriggerType operations, uint function, ConstraintTiming timing) =>
            new(id, $"{name}_{Oids.Of(id)}", TriggerType.Row | operations)
            {
                Function = function,
                Constraint = constraint,
                Timing = timing,
                Mode = catalog.FindRules(table.Id)?.DisabledConstraints.Contains(constraint) == true
                    ? TriggerMode.Disabled : TriggerMode.Origin,
            };
    }

    /// <summary>Returns the oid of the index that a trigger's constraint checks or references.</summary>
    public static long IndexOf(Trigger trigger, Table table, CatalogImage catalog) => trigger.Function switch
    {
        Recheck => trigger.Constraint,
        CheckInsert or CheckUpdate =>
            table.ForeignKeys.First(key => key.Oid == trigger.Constraint).FindTarget(catalog.GetTable(trigger.Referenced)).Oid,
        _ => catalog.ReferencesTo(table.Id).First(each => each.Key.Oid == trigger.Constraint).Key.FindTarget(table).Oid,
    };

    private static long IdOf(long constraint, int kind) => FirstId + (4 * constraint) + kind;

    private static long IdIn(long referenced, ForeignKey key, int kind) => referenced == key.ReferencedTable ? IdOf(key.Oid, kind)
        : FirstHashedId + (4 * (((key.Oid * 1_000_003) + referenced) % HashedConstraintsMax)) + kind;

    // The function for an update follows the one for a delete.
    private static uint FunctionOf(ReferentialAction action) => action switch
    {
        ReferentialAction.Cascade => 1_646,
        ReferentialAction.Restrict => 1_648,
        ReferentialAction.SetNull => 1_650,
        ReferentialAction.SetDefault => 1_652,
        _ => 1_654,
    };
}
