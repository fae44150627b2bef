using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>
/// Finds the first true condition in a long list by hashing, if all conditions compare the same keys with constants or parameters.
/// </summary>
/// <remarks>
/// The lists are the operands of OR and the WHEN conditions of CASE. So this serves <c>a in ($1, $2, …)</c>,
/// <c>(a, b) in ((1, 2), …)</c> and <c>case id when 1 then … end</c>. The hash only selects candidates, which are then evaluated in full.
/// Every other condition contains a false equality. Safe for concurrent use.
/// </remarks>
internal sealed class HashedConditions
{
    /// <summary>The smallest list that is hashed. Shorter lists are evaluated one by one.</summary>
    public const int CountMin = 9;

    // One by one, each condition of "lower(name) in ('a', 'b', 'c')" would call the function again.
    private const int ComputedCountMin = 3;

    // A list of parameters is hashed anew in each execution, which does not pay for a few rows.
    private const int RowsBeforeHashing = 3;

    private readonly BoundExpression[] _conditions;
    private readonly BoundExpression[] _keys;
    private readonly BoundExpression[][] _values;
    private readonly bool _isConstant;
    private Buckets? _constants;

    private HashedConditions(BoundExpression[] conditions, BoundExpression[] keys, BoundExpression[][] values)
    {
        (_conditions, _keys, _values) = (conditions, keys, values);
        _isConstant = Array.TrueForAll(values, static column => Array.TrueForAll(column, static value => value is ConstantValue));
    }

    /// <summary>Returns whether a list is long enough to be hashed, which it is sooner if its key is a function's result.</summary>
    public static bool MayPay(IReadOnlyList<BoundExpression> conditions) => conditions.Count >= CountMin
        || (conditions.Count >= ComputedCountMin
            && conditions[0] is FunctionValue { Operands: [FunctionValue or CastValue { Operand: FunctionValue }, _] });

    /// <summary>Returns null if the conditions have no key in common, or if one of them is volatile.</summary>
    public static HashedConditions? Of(BoundExpression[] conditions)
    {
        if (Array.Exists(conditions, VolatilityCheck.IsVolatile))
            return null;
        List<BoundExpression> keys = [];
        List<BoundExpression[]> values = [];
        foreach (BoundExpression part in Conjunction.Split(conditions[0]))
        {
            if (part is not FunctionValue { Operands: [var left, var right] })
                continue;
            BoundExpression key = IsFixed(right) ? left : right;
            BoundExpression[] column =
                [.. conditions.Select(each => FindValue(each, key)).TakeWhile(static value => value is not null).OfType<BoundExpression>()];
            if (column.Length < conditions.Length)
                continue;
            keys.Add(key);
            values.Add(column);
        }

        return keys.Count == 0 ? null : new HashedConditions(conditions, [.. keys], [.. values]);
    }

    /// <summary>Returns whether an expression has one value in an execution, whatever the row.</summary>
    public static bool IsFixed(BoundExpression value) =>
        value is ConstantValue or ParameterValue || (!SlotFinder.Any(value, static _ => true) && PureExpressions.Is(value));

    /// <summary>Finds the first condition that is true.</summary>
    /// <param name="row">The row to test.</param>
    /// <param name="run">The execution, which supplies the parameters.</param>
    /// <param name="first">The index of that condition, or -1 if there is none.</param>
    /// <param name="hasNull">If there is none, whether some condition is NULL.</param>
    /// <returns>False if the caller has to evaluate the conditions one by one.</returns>
    public bool TryFind(SqlValue[] row, EvaluationRun run, out int first, out bool hasNull)
    {
        (first, hasNull) = (-1, false);
        if (FindBuckets(run) is not { IsUsable: true } buckets || !TryHash(_keys, row, run, out int? hash))
            return false;
        for (int at = hash is null ? -1 : buckets.First.GetValueOrDefault(hash.Value, -1); at >= 0; at = buckets.Next[at])
        {
            SqlValue holds = _conditions[at].Evaluate(row, run);
            hasNull |= holds.IsNull;
            if (!holds.IsNull && holds.Boolean)
            {
                first = at;
                return true;
            }
        }

        // A condition that compares a NULL cannot be true, but is NULL unless another part of it is false.
        for (int i = 0; !hasNull && i < (hash is null ? _conditions.Length : buckets.WithNulls.Count); i++)
            hasNull = _conditions[hash is null ? i : buckets.WithNulls[i]].Evaluate(row, run).IsNull;
        return true;
    }

    private static BoundExpression? FindValue(BoundExpression condition, BoundExpression key)
    {
        if (condition is LogicValue { IsAnd: true })
            return condition.Operands.Select(part => FindValue(part, key)).FirstOrDefault(static found => found is not null);
        if (condition is not FunctionValue { Function.Name: "=", Operands: [var left, var right] })
            return null;
        BoundExpression? value = left == key || left.Matches(key) ? right : right.Matches(key) ? left : null;
        return value is not null && IsFixed(value) && !key.Type.IsRow && new Comparison(key, "=", value).IsHashable ? value : null;
    }

    private Buckets? FindBuckets(EvaluationRun run)
    {
        if (_isConstant)
            return _constants ??= Fill(run);
        EvaluationRun.Memo memo = run.MemoOf(this);
        return (Buckets?)(memo.Value ??= ++memo.Uses > RowsBeforeHashing ? Fill(run) : null);
    }

    private Buckets Fill(EvaluationRun run)
    {
        Buckets buckets = new(new Dictionary<int, int>(_conditions.Length), new int[_conditions.Length], [], IsUsable: true);
        BoundExpression[] tuple = new BoundExpression[_keys.Length];
        for (int at = _conditions.Length - 1; at >= 0; at--)
        {
            for (int i = 0; i < tuple.Length; i++)
                tuple[i] = _values[i][at];
            if (!TryHash(tuple, [], run, out int? hash))
                return buckets with { IsUsable = false };
            if (hash is null)
                buckets.WithNulls.Add(at);
            else
                (buckets.Next[at], buckets.First[hash.Value]) = (buckets.First.GetValueOrDefault(hash.Value, -1), at);
        }

        return buckets;
    }

    /// <summary>
    /// Hashes a tuple, or gives null if it contains a NULL. Returns false after an error, which evaluation in order may never reach.
    /// </summary>
    private bool TryHash(BoundExpression[] tuple, SqlValue[] row, EvaluationRun run, out int? hash)
    {
        hash = 0;
        try
        {
            for (int i = 0; i < tuple.Length && hash is not null; i++)
            {
                SqlValue value = tuple[i].Evaluate(row, run);
                hash = value.IsNull ? null : HashCode.Combine(hash.Value, _keys[i].Type.Format.Hash(value));
            }

            return true;
        }
        catch (SqlException)
        {
            return false;
        }
    }

    /// <summary>The first condition with each hash, the next one after each condition, and the conditions that compare a NULL.</summary>
    private sealed record Buckets(Dictionary<int, int> First, int[] Next, List<int> WithNulls, bool IsUsable);
}
