using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.Patterns;

namespace ShardForge.Sql.Types.JsonPaths;

/// <summary>Evaluates a SQL/JSON path against a JSON value.</summary>
/// <remarks>
/// In lax mode, an array is unwrapped where a step needs its elements, a non-array is wrapped where a step needs an array, and a missing
/// item gives no result. In strict mode, all of these are errors. An error inside a predicate makes the predicate unknown.
/// </remarks>
internal sealed class PathEvaluator(PathExpression path, JsonValue root, JsonValue variables, EvaluationContext context, bool usesZone)
{
    private const int WorkBeforeLooks = 100_000;

    private readonly bool _isStrict = path.IsStrict;
    private readonly JsonValue _root = root;
    private readonly PathItems _items = new(context, usesZone);
    private JsonValue? _current;
    private int _lastIndex = -1;
    private long _work;

    /// <summary>Whether structural errors are suppressed, as they are in lax mode and after <c>.**</c>.</summary>
    private bool _ignoresMissing = !path.IsStrict;

    /// <summary>
    /// Returns the items lazily, so items before an error are returned, and a consumer that stops early sees no later error.
    /// </summary>
    /// <exception cref="SqlException">The path does not fit the value's structure or types.</exception>
    public IEnumerable<JsonValue> Run() => Stream(path.Body);

    private IEnumerable<JsonValue> Stream(PathNode node) => StackGuard.Descend(node) switch
    {
        PathSign sign => EvaluateOpened(sign.Operand).Select(item => PathItems.Sign(sign.Operator, item)),
        PathStep step => Stream(step.Source).SelectMany(item => Open(step, item)).SelectMany(item =>
        {
            List<JsonValue> found = [];
            _ignoresMissing = !_isStrict || HasDescendants(step.Source);
            Take(step, item, found);
            return found;
        }),
        _ => Evaluate(node),
    };

    private List<JsonValue> Evaluate(PathNode node)
    {
        StackGuard.Check();
        switch (node)
        {
            case PathLiteral literal:
                return [literal.Value];
            case PathVariable variable:
                return variables is JsonObject known && known.TryGet(variable.Name, out JsonValue? value) ? [value]
                    : throw new SqlException(SqlState.UndefinedObject, $"could not find jsonpath variable \"{variable.Name}\"");
            case PathRoot:
                return [_root];
            case PathCurrent:
                return [_current!];
            case PathLast:
                return [new JsonNumber(SqlNumeric.From(_lastIndex))];
            case PathSign sign:
                return [.. EvaluateOpened(sign.Operand).Select(item => PathItems.Sign(sign.Operator, item))];
            case PathArithmetic sum:
                return [PathItems.Combine(sum.Operator, EvaluateOpened(sum.Left), EvaluateOpened(sum.Right))];
            case PathPredicate predicate:
                return [Test(predicate) is { } holds ? holds ? JsonValue.True : JsonValue.False : JsonValue.Null];
            default:
                return EvaluateStep((PathStep)node);
        }
    }

    private List<JsonValue> EvaluateStep(PathStep step)
    {
        bool ignoredMissing = _ignoresMissing;
        List<JsonValue> found = [];
        foreach (JsonValue item in Evaluate(step.Source).SelectMany(item => Open(step, item)))
            Take(step, item, found);

        // Errors stay suppressed for the steps that follow .** in the same chain.
        if (step is not DescendantsStep && !HasDescendants(step.Source))
            _ignoresMissing = ignoredMissing;
        return found;
    }

    private static bool HasDescendants(PathNode node) =>
        StackGuard.Descend(node) is DescendantsStep || (node is PathStep step && HasDescendants(step.Source));

    /// <summary>Evaluates a node, and in lax mode unwraps the arrays in the result.</summary>
    private List<JsonValue> EvaluateOpened(PathNode node) =>
        _isStrict ? Evaluate(node) : [.. Evaluate(node).SelectMany(static item => item is JsonArray array ? array.Items : [item])];

    private IReadOnlyList<JsonValue> Open(PathStep step, JsonValue item) =>
        !_isStrict && item is JsonArray array && step is MemberStep or FilterStep or MethodStep { Name: not ("type" or "size") }
            ? array.Items : [item];

    private void Take(PathStep step, JsonValue item, List<JsonValue> found)
    {
        if (++_work > WorkBeforeLooks)
            context.GetCancellation().ThrowIfCancellationRequested();
        switch (step)
        {
            case MemberStep member:
                TakeMember(member, item, found);
                break;
            case AllElementsStep:
                if (item is JsonArray all)
                    found.AddRange(all.Items);
                else if (!_isStrict)
                    found.Add(item);
                else if (!_ignoresMissing)
                    throw new SqlException(SqlState.NoJsonArray, "jsonpath wildcard array accessor can only be applied to an array");
                break;
            case ElementsStep elements:
                TakeElements(elements, item, found);
                break;
            case DescendantsStep descendants:
                _ignoresMissing = true;
                if (descendants.First == 0)
                    found.Add(item);
                if (descendants.Last > 0)
                    TakeDescendants(descendants, item, 1, found);
                break;
            case MethodStep call:
                found.AddRange(_items.Call(call, item, _isStrict && !_ignoresMissing));
                break;
            case FilterStep filter:
                if (WithCurrent(item, filter.Condition) == true)
                    found.Add(item);
                break;
        }
    }

    private bool? WithCurrent(JsonValue item, PathPredicate condition)
    {
        JsonValue? outer = _current;
        _current = item;
        bool? holds = Test(condition);
        _current = outer;
        return holds;
    }

    private void TakeMember(MemberStep step, JsonValue item, List<JsonValue> found)
    {
        if (item is JsonObject members)
        {
            if (step.Key is null)
                found.AddRange(members.Members.Select(static member => member.Value));
            else if (members.TryGet(step.Key, out JsonValue? value))
                found.Add(value);
            else if (!_ignoresMissing)
                throw new SqlException(SqlState.NoJsonMember, $"JSON object does not contain key \"{step.Key}\"");
        }
        else if (!_ignoresMissing)
        {
            throw step.Key is null
                ? new SqlException(SqlState.NoJsonObject, "jsonpath wildcard member accessor can only be applied to an object")
                : new SqlException(SqlState.NoJsonMember, "jsonpath member accessor can only be applied to an object");
        }
    }

    private void TakeElements(ElementsStep step, JsonValue item, List<JsonValue> found)
    {
        if (item is not JsonArray && _isStrict)
        {
            if (!_ignoresMissing)
                throw new SqlException(SqlState.NoJsonArray, "jsonpath array accessor can only be applied to an array");
            return;
        }

        IReadOnlyList<JsonValue> elements = item is JsonArray array ? array.Items : [item];
        int outerLast = _lastIndex;
        _lastIndex = elements.Count - 1;
        foreach (PathSubscript subscript in step.Subscripts)
        {
            long first = PathItems.ToIndex(Evaluate(subscript.First));
            long last = subscript.Last is null ? first : PathItems.ToIndex(Evaluate(subscript.Last));
            if (!_ignoresMissing && (first < 0 || first > last || last >= elements.Count))
                throw new SqlException(SqlState.InvalidJsonSubscript, "jsonpath array subscript is out of bounds");
            for (long i = Math.Max(first, 0); i <= Math.Min(last, elements.Count - 1); i++)
                found.Add(elements[(int)i]);
        }

        _lastIndex = outerLast;
    }

    private static void TakeDescendants(DescendantsStep step, JsonValue item, int level, List<JsonValue> found)
    {
        StackGuard.Check();
        IEnumerable<JsonValue> parts = item switch
        {
            JsonArray array => array.Items,
            JsonObject members => members.Members.Select(static member => member.Value),
            _ => [],
        };
        foreach (JsonValue part in parts)
        {
            bool isLeaf = part is not (JsonArray or JsonObject);
            if (level >= step.First || (step.First == DescendantsStep.LeavesOnly && step.Last == DescendantsStep.LeavesOnly && isLeaf))
                found.Add(part);
            if (level < step.Last)
                TakeDescendants(step, part, level + 1, found);
        }
    }

    // ---- predicates

    /// <summary>Evaluates a predicate. Null means unknown.</summary>
    private bool? Test(PathPredicate predicate)
    {
        StackGuard.Check();
        switch (predicate)
        {
            case PathLogic logic:
                bool? left = Test(logic.Left);
                if (left == !logic.IsAnd)
                    return left;
                bool? right = Test(logic.Right);
                return right == !logic.IsAnd ? right : left is null || right is null ? null : logic.IsAnd;
            case PathNot not:
                return !Test(not.Operand);
            case PathIsUnknown unknown:
                return Test(unknown.Operand) is null;
            case PathExists exists:
                return TryEvaluate(exists.Operand, opens: false) is { } found ? found.Count > 0 : null;
            case PathComparison comparison:
                return TestPairs(comparison.Left, comparison.Right,
                    (first, second) => _items.Compare(comparison.Operator, first, second));
            case PathStartsWith start:
                return TestPairs(start.Operand, start.Start, static (item, text) => item is JsonString whole && text is JsonString part
                    ? whole.Value.StartsWith(part.Value, StringComparison.Ordinal) : null);
            default:
                PathLikeRegex like = (PathLikeRegex)predicate;
                return TestPairs(like.Operand, new PathLiteral(JsonValue.Null), (item, _) => item is JsonString text
                    ? RegularExpression.Compile(like.Pattern, like.Options).IsMatch(text.Value, context.GetCancellation()) : null);
        }
    }

    /// <summary>
    /// Returns whether a test is true for any pair of items. In strict mode, a single incomparable pair makes the result unknown.
    /// </summary>
    private bool? TestPairs(PathNode left, PathNode right, Func<JsonValue, JsonValue, bool?> test)
    {
        if (TryEvaluate(left, opens: true) is not { } lefts || TryEvaluate(right, opens: true) is not { } rights)
            return null;
        bool? result = false;
        bool hasUnknown = false;
        foreach (JsonValue first in lefts)
        {
            foreach (JsonValue second in rights)
            {
                _work++;
                bool? holds = test(first, second);
                if (holds is null && _isStrict)
                    return null;
                if (holds == true && !_isStrict)
                    return true;
                hasUnknown |= holds is null;
                result |= holds == true;
            }
        }

        return result == true ? true : hasUnknown ? null : false;
    }

    /// <summary>Evaluates a node, or returns null if that raises a data error.</summary>
    private List<JsonValue>? TryEvaluate(PathNode node, bool opens)
    {
        bool ignoredMissing = _ignoresMissing;
        try
        {
            return opens ? EvaluateOpened(node) : Evaluate(node);
        }
        catch (SqlException error) when (PathItems.IsAboutData(error))
        {
            return null;
        }
        finally
        {
            _ignoresMissing = ignoredMissing;
        }
    }
}
