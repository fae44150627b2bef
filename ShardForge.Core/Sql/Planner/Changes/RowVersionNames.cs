using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Changes;

/// <summary>OLD and NEW of a RETURNING list: two more tables in its scope, which only a qualified name can refer to.</summary>
/// <remarks>Their columns have slots of their own. The version that a change lacks, such as NEW of a DELETE, stays NULL.</remarks>
internal sealed class RowVersionNames(PlanContext plan, ModifyTarget target, ScopeTable? old, ScopeTable? @new)
{
    /// <summary>The slots that the list reads, once it is bound.</summary>
    public IEnumerable<int> Slots => new[] { old, @new }.SelectMany(static table => table?.Columns ?? [])
        .Select(static column => column.UsedSlot).Where(static slot => slot >= 0);

    /// <summary>Adds the tables to the scope, unless the list cannot refer to them.</summary>
    public static RowVersionNames AddTo(Scope scope, IReadOnlyList<SelectItem> returning, ModifyTarget target, PlanContext plan)
    {
        if (returning is not ReturningVersions versions)
            return new RowVersionNames(plan, target, old: null, @new: null);
        (ScopeTable? before, ScopeTable? after) = (AddNamed(versions.OldName, isOld: true), AddNamed(versions.NewName, isOld: false));
        return new RowVersionNames(plan, target, before ?? AddIfFree("old"), after ?? AddIfFree("new"));

        ScopeTable? AddNamed(string? name, bool isOld) => name is null ? null : scope.FindTable([name]) is null ? Add(name, isOld)
            : throw new SqlException(SqlState.DuplicateAlias, $"table name \"{name}\" specified more than once");

        // In a rule or a trigger's function, the names keep their meaning. A variable without the field x cannot be meant by old.x.
        ScopeTable? AddIfFree(string name) => scope.FindOwner([name]) is not null
            || (IsVariable([name]) && versions.Fields.All(each => each[0] != name || IsVariable(each))) ? null : Add(name, name == "old");

        bool IsVariable(string[] name) => plan.Parameters.Variables is { } variables
            && (variables.TryGetValue(name[0], out int number) ? name.Length == 1 || plan.Parameters.Types[number - 1].IsRow
                : variables.Block?.Find(name, isRequired: false) is not null);

        ScopeTable Add(string name, bool isOld)
        {
            ScopeColumn marker = new(plan.Layout, "", SqlTypes.Boolean, TypeModifier.None) { IsHidden = true };
            scope.Tables.Add(new ScopeTable(name, [.. target.Names.Columns.Select(Copy), marker])
            {
                RelationOid = target.Names.RelationOid,
                Version = (target.Names, isOld),
                IsNullable = true,
                NeverNull = marker,
            });
            return scope.Tables[^1];
        }

        ScopeColumn Copy(ScopeColumn column)
        {
            ScopeColumn copy = column.IsSystem ? ScopeColumn.OfSystem(plan.Layout, column.Name, column.Type)
                : new(plan.Layout, column.Name, column.DeclaredType, column.Modifier) { IsHidden = column.IsHidden };
            (copy.IsMerged, copy.MarkedTable) = (true, column.MarkedTable);
            return copy;
        }
    }

    /// <summary>Returns what fills OLD while the target's slots have the old row. This checks the privileges on its columns.</summary>
    public List<(int Slot, BoundExpression Value)> ReadOld() => Read(old, column =>
    {
        column.IsOnlyOfNewRow = false;
        return column.IsSystem || column.Computation is not null || target.IsStored(column)
            ? column.ReadOrCompute(target.Names.Name, position: 0, isStored: false)
            : throw SqlException.NotSupported($"The old value of the computed column \"{column.Name}\" of a view");
    });

    /// <summary>Does the same for NEW.</summary>
    public List<(int Slot, BoundExpression Value)> ReadNew() =>
        Read(@new, column => column.ReadOrCompute(target.Names.Name, position: 0, isStored: false));

    private List<(int Slot, BoundExpression Value)> Read(ScopeTable? version, Func<ScopeColumn, BoundExpression> read)
    {
        List<(int, BoundExpression)> copies = [.. (version?.Columns ?? []).Index().Where(static each => each.Item.UsedSlot >= 0)
            .Select(each => (each.Item.Slot, each.Item == version!.NeverNull
                ? new ConstantValue(SqlTypes.Boolean, SqlValue.From(true)) : read(target.Names.Columns[each.Index])))];
        return copies.Count > 0 && plan.Names is not null
            ? throw SqlException.NotSupported("OLD or NEW of RETURNING in a stored definition") : copies;
    }
}
