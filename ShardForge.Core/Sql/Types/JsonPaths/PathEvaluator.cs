using System.Runtime.InteropServices;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.Patterns;

namespace ShardForge.Sql.Types.JsonPaths;

/// <summary>Evaluates a SQL/JSON path against a JSON value.</summary>
/// <remarks>
/// In lax mode, an array is unwrapped where a step needs its elements, a non-array is wrapped where a step needs an array, and a missing
/// item gives no result. In strict mode, all of these are errors. An error inside a predicate makes the predicate unknown.
/// <para>Intermediate results are on one stack. Evaluating a node pushes its items, and whoever has used them drops them.</para>
/// </remarks>
internal sealed class PathEvaluator(PathExpression path, JsonValue root, JsonValue variables, EvaluationContext context, bool usesZone)
{
    private const int WorkBeforeLooks = 100_000;

    private readonly bool _isStrict = path.IsStrict;
    private readonly JsonValue _root = root;
    private readonly PathItems _items = new(context, usesZone);
    private readonly List<JsonValue> _stack = new(capacity: 4);
    private JsonValue? _current;
    private int _lastIndex = -1;
    private long _work;

    /// <summary>Whether structural errors are suppressed, as they are in lax mode and after <c>.**</c>.</summary>
    private bool _ignoresMissing = !path.IsStrict;

    /// <summary>Adds the items one by one, so those before an error are there, and no error after the last wanted one is raised.</summary>
    /// <exception cref="SqlException">The path does not fit the value's structure or types.</exception>
    public void Run(List<JsonValue> found, int countMax)
    {
        (PathNode start, int count) = (path.Body, 0);
        for (; start is PathStep step; start = step.Source)
            count++;
        PathStep[] steps = count == 0 ? [] : new PathStep[count];
        for (PathNode node = path.Body; node is PathStep step; node = step.Source)
            steps[--count] = step;
        if (start is PathSign operand)
            PushOpened(operand.Operand);
        else
            Push(start);
        for (int i = 0, end = _stack.Count; i < end && found.Count < countMax; i++)
            Follow(start is PathSign sign ? PathItems.Sign(sign.Operator, _stack[i]) : _stack[i], steps, found, countMax);
    }

    /// <summary>Takes an item through the remaining steps, depth first.</summary>
    private void Follow(JsonValue item, ReadOnlySpan<PathStep> steps, List<JsonValue> found, int countMax)
    {
        if (steps is not [var step, .. var rest])
        {
            found.Add(item);
            return;
        }

        StackGuard.Check();
        IReadOnlyList<JsonValue>? elements = Open(step, item);
        for (int i = 0, first = _stack.Count; i < (elements?.Count ?? 1) && found.Count < countMax; i++)
        {
            _ignoresMissing = !_isStrict || HasDescendants(step.Source);
            Take(step, elements?[i] ?? item, _stack);
            for (int next = first, end = _stack.Count; next < end && found.Count < countMax; next++)
                Follow(_stack[next], rest, found, countMax);
            DropFrom(first);
        }
    }

    private void DropFrom(int first) => CollectionsMarshal.SetCount(_stack, first);

    /// <summary>Evaluates a node, and takes its items off the stack.</summary>
    private List<JsonValue> Evaluate(PathNode node, bool opens = false)
    {
        int first = _stack.Count;
        if (opens)
            PushOpened(node);
        else
            Push(node);
        List<JsonValue> items = _stack.GetRange(first, _stack.Count - first);
        DropFrom(first);
        return items;
    }

    private void Push(PathNode node)
    {
        switch (node)
        {
            case PathLiteral literal:
                _stack.Add(literal.Value);
                break;
            case PathRoot:
                _stack.Add(_root);
                break;
            case PathCurrent:
                _stack.Add(_current!);
                break;
            case PathStep step:
                PushStep(StackGuard.Descend(step));
                break;
            case PathSign sign:
                foreach (JsonValue item in Evaluate(StackGuard.Descend(sign.Operand), opens: true))
                    _stack.Add(PathItems.Sign(sign.Operator, item));
                break;
            default:
                _stack.Add(Compute(StackGuard.Descend(node)));
                break;
        }
    }

    private JsonValue Compute(PathNode node) => node switch
    {
        PathVariable variable => variables is JsonObject known && known.TryGet(variable.Name, out JsonValue? value) ? value
            : throw new SqlException(SqlState.UndefinedObject, $"could not find jsonpath variable \"{variable.Name}\""),
        PathLast => new JsonNumber(SqlNumeric.From(_lastIndex)),
        PathArithmetic sum => PathItems.Combine(sum.Operator, Evaluate(sum.Left, opens: true), Evaluate(sum.Right, opens: true)),
        _ => Test((PathPredicate)node) is { } holds ? holds ? JsonValue.True : JsonValue.False : JsonValue.Null,
    };

    private void PushStep(PathStep step)
    {
        (bool ignoredMissing, int first) = (_ignoresMissing, _stack.Count);
        Push(step.Source);
        int end = _stack.Count;
        for (int next = first; next < end; next++)
        {
            IReadOnlyList<JsonValue>? elements = Open(step, _stack[next]);
            for (int i = 0; i < (elements?.Count ?? 1); i++)
                Take(step, elements?[i] ?? _stack[next], _stack);
        }

        _stack.RemoveRange(first, end - first);

        // Errors stay suppressed for the steps that follow .** in the same chain.
        if (_ignoresMissing != ignoredMissing && !HasDescendants(step))
            _ignoresMissing = ignoredMissing;
    }

    private static bool HasDescendants(PathNode node) =>
        StackGuard.Descend(node) is DescendantsStep || (node is PathStep step && HasDescendants(step.Source));

    /// <summary>Evaluates a node, and in lax mode unwraps the arrays in the result.</summary>
    private void PushOpened(PathNode node)
    {
        int first = _stack.Count;
        Push(node);
        int end = _stack.Count;
        while (first < end && _stack[first] is not JsonArray)
            first++;
        if (_isStrict || first == end)
            return;
        for (int next = first; next < end; next++)
        {
            if (_stack[next] is JsonArray array)
                _stack.AddRange(array.Items);
            else
                _stack.Add(_stack[next]);
        }

        _stack.RemoveRange(first, end - first);
    }

    /// <summary>Returns the elements to which a step applies, or null if it applies to the item itself.</summary>
    private IReadOnlyList<JsonValue>? Open(PathStep step, JsonValue item) =>
        !_isStrict && item is JsonArray array && step is MemberStep or FilterStep or MethodStep { Name: not ("type" or "size") }
            ? array.Items : null;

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
            default:
                int first = _stack.Count;
                bool? holds = TestItems(predicate, first);
                DropFrom(first);
                return holds;
        }
    }

    /// <summary>Evaluates a predicate on the items of its operands, which it leaves on the stack from <paramref name="first"/>.</summary>
    private bool? TestItems(PathPredicate predicate, int first)
    {
        if (predicate is PathExists exists)
            return TryPush(exists.Operand, opens: false) ? _stack.Count > first : null;
        (PathNode left, PathNode right) = predicate switch
        {
            PathComparison comparison => (comparison.Left, comparison.Right),
            PathStartsWith start => (start.Operand, start.Start),
            _ => (((PathLikeRegex)predicate).Operand, new PathLiteral(JsonValue.Null)),
        };
        return TryPush(left, opens: true) && _stack.Count is var middle && TryPush(right, opens: true)
            ? TestPairs(predicate, first, middle) : null;
    }

    private bool? TestPair(PathPredicate predicate, JsonValue first, JsonValue second) => (predicate, first, second) switch
    {
        (PathComparison comparison, _, _) => _items.Compare(comparison.Operator, first, second),
        (PathStartsWith, JsonString whole, JsonString part) => whole.Value.StartsWith(part.Value, StringComparison.Ordinal),
        (PathLikeRegex like, JsonString text, _) =>
            RegularExpression.Compile(like.Pattern, like.Options).IsMatch(text.Value, context.GetCancellation()),
        _ => null,
    };

    /// <summary>
    /// Returns whether a test is true for any pair of items. In strict mode, a single incomparable pair makes the result unknown.
    /// </summary>
    private bool? TestPairs(PathPredicate predicate, int lefts, int rights)
    {
        bool? result = false;
        bool hasUnknown = false;
        for (int left = lefts; left < rights; left++)
        {
            for (int right = rights; right < _stack.Count; right++)
            {
                _work++;
                bool? holds = TestPair(predicate, _stack[left], _stack[right]);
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

    /// <summary>Evaluates a node, or returns false if that raises a data error. The caller drops what is on the stack then.</summary>
    private bool TryPush(PathNode node, bool opens)
    {
        bool ignoredMissing = _ignoresMissing;
        try
        {
            if (opens)
                PushOpened(node);
            else
                Push(node);
            return true;
        }
        catch (SqlException error) when (PathItems.IsAboutData(error))
        {
            return false;
        }
        finally
        {
            _ignoresMissing = ignoredMissing;
        }
    }
}
