using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor;

/// <summary>Reads what an expression is about to need of a row's large values, because evaluating it cannot wait.</summary>
/// <remarks>
/// For <c>case when $1 then substring(content from $2 for 100) end</c>, that is 100 bytes if $1 is true, and otherwise nothing. Conditions
/// and positions are evaluated ahead only if they are pure, so that they give the same result again.
/// </remarks>
internal static class LargeValueOperands
{
    /// <summary>Returns the slot of a value that is used unchanged, or null for any other expression.</summary>
    public static int? SlotOf(BoundExpression value) => value switch
    {
        { Type.IsRow: true } => null,
        SlotValue plain => plain.Slot,
        CastValue { KeepsValue: true, Operand: SlotValue plain } => plain.Slot,
        _ => null,
    };

    public static bool NeedsOnlyPointer(BoundExpression expression) =>
        expression is NullTestValue { Operands: [var tested] } && SlotOf(tested) is not null;

    /// <summary>Returns the slot of which a call needs only a range, or null for any other expression.</summary>
    public static int? RangedSlotOf(BoundExpression expression) =>
        expression is FunctionValue { PartialRead: not null, Operands: var operands } && PureExpressions.AreAll(operands.Skip(1))
            ? SlotOf(operands[0]) : null;

    /// <summary>Replaces the row's unread values by those that are read whole, or that have the ranges which are needed.</summary>
    public static async ValueTask LoadAsync(BoundExpression expression, SqlValue[] row, StatementRun run)
    {
        if (!MayNeedUnread(expression, row))
            return;
        if (expression is SlotValue plain)
        {
            await run.LargeValues.LoadAsync(row, slot => slot == plain.Slot).ConfigureAwait(false);
            return;
        }

        IReadOnlyList<BoundExpression> operands = expression.Operands;
        int? ranged = RangedSlotOf(expression);
        int last = operands.Count - 1;
        while (!HasUnread(operands[last], row))
            last--;
        bool mayStop = IsEvaluatedInOrder(expression);
        for (int i = ranged is null ? 0 : 1; i <= last; i++)
        {
            await LoadAsync(operands[i], row, run).ConfigureAwait(false);
            if (!mayStop || i == last || (expression is CaseValue && i % 2 == 1) || TryEvaluate(operands[i], row, run) is not { } value)
                continue;
            if (expression is CaseValue && value is { IsNull: false, Boolean: true })
                last = i + 1;
            else if (expression is CaseValue)
                i++;
            else if (!value.IsNull && (expression is not LogicValue logic || value.Boolean != logic.IsAnd))
                return;
        }

        if (ranged is { } at && row[at].Reference is UnreadValue unread && FindRange(expression, row, run) is (int first, int end))
            row[at] = new SqlValue(0, await run.LargeValues.LoadRangeAsync(unread, first, end).ConfigureAwait(false));
    }

    public static bool MayNeedUnread(BoundExpression expression, SqlValue[] row) =>
        !NeedsOnlyPointer(expression) && HasUnread(expression, row);

    private static bool HasUnread(BoundExpression expression, SqlValue[] row) =>
        SlotFinder.Any(expression, slot => UnreadValue.Is(row[slot]));

    // Long lists of conditions are looked up in a hash table instead.
    private static bool IsEvaluatedInOrder(BoundExpression expression) => expression switch
    {
        CoalesceValue or LogicValue { IsAnd: true } => true,
        LogicValue => !HashedConditions.MayPay(expression.Operands),
        CaseValue => expression.Operands.Count / 2 < HashedConditions.CountMin,
        _ => false,
    };

    private static SqlValue? TryEvaluate(BoundExpression expression, SqlValue[] row, StatementRun run)
    {
        try
        {
            return PureExpressions.Is(expression) ? expression.Evaluate(row, run) : null;
        }
        catch (SqlException)
        {
            // The statement raises the error if it reaches this expression.
            return null;
        }
    }

    /// <returns>Null if the call does not get to the bytes, because an argument is NULL or fails.</returns>
    private static (int First, int End)? FindRange(BoundExpression call, SqlValue[] row, StatementRun run)
    {
        try
        {
            SqlValue[] arguments = BoundExpression.EvaluateAll([.. call.Operands], row, run);
            return Array.Exists(arguments, static each => each.IsNull) ? null : ((FunctionValue)call).PartialRead!.RangeOf(arguments);
        }
        catch (SqlException)
        {
            return null;
        }
    }
}
