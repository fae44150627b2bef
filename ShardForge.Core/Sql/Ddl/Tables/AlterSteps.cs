using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>
/// Sorts the actions of one ALTER TABLE into the passes in which PostgreSQL runs them, regardless of their written order.
/// </summary>
internal sealed class AlterSteps
{
    private readonly PriorityQueue<(AlterAction Action, string? Column), (Pass, bool IsWritten, int Number)> _steps = new();
    private int _count;

    public AlterSteps(IReadOnlyList<AlterAction> actions)
    {
        TypeChanges = [.. actions.OfType<SetColumnType>()];
        ExpressionChanges = [.. actions.OfType<SetExpression>()];
        foreach (AlterAction action in actions.Where(action => action switch
        {
            SetColumnType => ReferenceEquals(action, TypeChanges[0]),
            SetExpression => ReferenceEquals(action, ExpressionChanges[0]),
            _ => true,
        }))
        {
            _steps.Enqueue((action, null), (PassOf(action), IsWritten: true, _count++));
        }
    }

    private enum Pass
    {
        Drop,
        Type,

        /// <summary>USING reads the old row, which still has the columns that the statement drops.</summary>
        DropAfterUsing,
        AddColumn,
        Expression,
        NotNull,
        UseIndex,
        AddIndex,
        Default,
        AddConstraint,
        Other,
    }

    /// <summary>
    /// All ALTER COLUMN TYPE actions. They run as one step, queued under the first of them, so that the table is rewritten only once.
    /// </summary>
    public SetColumnType[] TypeChanges { get; }

    /// <summary>All SET EXPRESSION actions. They are one step too, so that a constraint sees all new values at once.</summary>
    public SetExpression[] ExpressionChanges { get; }

    /// <summary>
    /// Queues a new column's constraints. They run after all columns are added, because they may refer to the other new columns.
    /// </summary>
    public void AddConstraintsOf(ColumnDefinition column)
    {
        foreach (Constraint constraint in column.Constraints.Where(
            static each => each is KeyConstraint or CheckConstraint or ForeignKeyConstraint))
        {
            AddConstraint add = new(constraint.Position, constraint);
            _steps.Enqueue((add, column.Name), (PassOf(add), IsWritten: false, _count++));
        }
    }

    /// <summary>Returns the next action, with the name of the new column if it is a column constraint, or null at the end.</summary>
    public (AlterAction Action, string? Column)? Take() => _steps.Count > 0 ? _steps.Dequeue() : null;

    private Pass PassOf(AlterAction action) => action switch
    {
        DropColumn drop when IsReadByUsing(drop.Column) => Pass.DropAfterUsing,
        DropColumn or DropConstraint or DropIdentity or DropExpression => Pass.Drop,
        SetColumnNullable set => set.IsNullable ? Pass.Drop : Pass.NotNull,
        SetColumnDefault set => set.Value is null ? Pass.Drop : Pass.Default,
        SetColumnType => Pass.Type,
        AddColumn => Pass.AddColumn,
        SetExpression => Pass.Expression,
        AddConstraint { Constraint: KeyConstraint key } => key.UsingIndex is null ? Pass.AddIndex : Pass.UseIndex,
        AddIdentity => Pass.Default,
        AddConstraint => Pass.AddConstraint,
        _ => Pass.Other,
    };

    private bool IsReadByUsing(string column) => !TypeChanges.Any(set => set.Column == column)
        && TypeChanges.Any(set => set.Using is { } value && ExpressionColumns.Mentions(ExpressionText.Write(value), column));
}
