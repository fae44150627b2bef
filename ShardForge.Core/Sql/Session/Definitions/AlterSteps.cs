using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language.Syntax;

namespace ShardForge.Sql.Session.Definitions;

/// <summary>The actions of one ALTER TABLE in the order in which PostgreSQL runs them, whatever the order in which they were
/// written.</summary>
internal sealed class AlterSteps
{
    private readonly PriorityQueue<(AlterAction Action, string? Column), (Pass, bool IsWritten, int Number)> _steps = new();
    private int _count;

    public AlterSteps(IReadOnlyList<AlterAction> actions)
    {
        TypeChanges = [.. actions.OfType<SetColumnType>()];
        foreach (AlterAction action in actions.Where(action => action is not SetColumnType || ReferenceEquals(action, TypeChanges[0])))
            _steps.Enqueue((action, null), (PassOf(action), IsWritten: true, _count++));
    }

    private enum Pass
    {
        Drop,
        Type,

        /// <summary>USING reads the old row, which still has the columns that the statement drops.</summary>
        DropAfterUsing,
        AddColumn,
        NotNull,
        UseIndex,
        AddIndex,
        Default,
        AddConstraint,
        Other,
    }

    /// <summary>They are one step, for which the first of them stands, so that the table is rewritten once.</summary>
    public SetColumnType[] TypeChanges { get; }

    /// <summary>The constraints of a new column wait for the other new columns, which they may name.</summary>
    public void AddConstraintsOf(ColumnDefinition column)
    {
        foreach (Constraint constraint in column.Constraints.Where(
            static each => each is KeyConstraint or CheckConstraint or ForeignKeyConstraint))
        {
            AddConstraint add = new(constraint.Position, constraint);
            _steps.Enqueue((add, column.Name), (PassOf(add), IsWritten: false, _count++));
        }
    }

    /// <summary>The next action, with the new column that it came with; null at the end.</summary>
    public (AlterAction Action, string? Column)? Take() => _steps.Count > 0 ? _steps.Dequeue() : null;

    private Pass PassOf(AlterAction action) => action switch
    {
        DropColumn drop when IsReadByUsing(drop.Column) => Pass.DropAfterUsing,
        DropColumn or DropConstraint or DropIdentity or DropExpression => Pass.Drop,
        SetColumnNullable set => set.IsNullable ? Pass.Drop : Pass.NotNull,
        SetColumnDefault set => set.Value is null ? Pass.Drop : Pass.Default,
        SetColumnType => Pass.Type,
        AddColumn => Pass.AddColumn,
        AddConstraint { Constraint: KeyConstraint key } => key.UsingIndex is null ? Pass.AddIndex : Pass.UseIndex,
        AddIdentity => Pass.Default,
        AddConstraint => Pass.AddConstraint,
        _ => Pass.Other,
    };

    private bool IsReadByUsing(string column) => !TypeChanges.Any(set => set.Column == column)
        && TypeChanges.Any(set => set.Using is { } value && ExpressionColumns.Mentions(ExpressionText.Write(value), column));
}
