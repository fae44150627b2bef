using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>Binds user-defined operators and casts. Each becomes a call of its function, so the planner assumes nothing about it.</summary>
internal sealed class UserOperators(BindContext plan)
{
    private readonly IReadOnlyList<Routine> _casts =
        [.. plan.Catalog.Defined.OverloadsOf(Routine.CastName)
            ?.Where(each => each.IsCast && plan.Seal?.Sees(each.Oid) != false
                && !each.InputTypes.Any(type => plan.Catalog.Types.Get(type).IsDomain)) ?? []];

    public Seal Seal { get; } = plan.Seal ?? Seal.None;

    /// <summary>The source and target types of the implicit casts, or null if there are none.</summary>
    public IReadOnlySet<(uint Source, uint Target)>? ImplicitCasts => _casts.Count == 0 ? null : field ??= _casts
        .Where(static cast => ContextOf(cast) == CastContext.Implicit)
        .Select(static cast => (cast.Parameters[0].Type, cast.Result)).ToHashSet();

    public static CastContext ContextOf(Routine cast) => Enum.Parse<CastContext>(cast.FindPart("context")!.Text, ignoreCase: true);

    /// <summary>Returns a signature for each operator with a symbol. Null stands for all schemas.</summary>
    public Dictionary<SqlFunction, Routine>? Find(string symbol, IReadOnlyList<string>? schemas) =>
        plan.Catalog.Defined.OverloadsOf(symbol) is null ? null
        : (schemas is null ? plan.Catalog.Defined.OverloadsOf(symbol)! : plan.Catalog.Defined.FindRoutines(symbol, schemas))
            .Where(each => each.IsOperator && Seal.Sees(each.Oid) && (schemas?.Count == 1 || !SchemaNames.IsTemporary(each.Schema)))
            .DistinctBy(static each => string.Join(',', each.InputTypes)).ToDictionary(each => new SqlFunction
            {
                Name = symbol,
                Arguments = [.. each.InputTypes.Select(plan.Catalog.Types.Get)],
                Result = plan.Catalog.Types.Get(each.Result),
                Bind = static _ => throw new InvalidOperationException("The signature only takes part in overload resolution."),
            });

    public ResolvedFunction Bind(Routine chosen, ResolvedFunction resolved, OperatorName name, BoundExpression[] given)
    {
        IReadOnlyList<SqlType> declared = resolved.Function.Arguments;
        BoundExpression[] operands = [.. resolved.Arguments.Select(
            (type, i) => new SlotValue(PolymorphicDomains.Find(declared[i], declared, given) ?? type, TypeModifier.None, i))];
        ResolvedFunction call = ((FunctionValue)Call(chosen, operands, name.Position)).Resolved;
        return plan.Written is null ? call : call with
        {
            Function = new SqlFunction
            {
                Name = chosen.Name,
                Schema = chosen.Schema,
                Arguments = call.Arguments,
                Result = call.Result,
                Bind = call.Function.Bind,
                IsUserOperator = true,
            },
        };
    }

    private BoundExpression Call(Routine routine, BoundExpression[] arguments, int position)
    {
        StackGuard.Check();
        if (plan.Catalog.Defined.Routines.GetValueOrDefault(routine.Parts[0].Oid) is { } function)
            Authorization.Check(plan, function, isStored: true);
        Use(routine, position);
        return plan.BindPart(routine.Parts[0], arguments);
    }

    private void Use(Routine routine, int position) =>
        plan.Objects.Add(new UsedObject(routine.Oid, routine.Schema, routine.Name, position) { IsOfExtension = true });

    /// <summary>Returns the user-defined cast between two types, or null.</summary>
    public Routine? FindCast(SqlType source, SqlType target) =>
        _casts.Count == 0 ? null : _casts.FirstOrDefault(cast => cast.Parameters[0].Type == source.Oid && cast.Result == target.Oid);

    /// <summary>Applies a cast. The result is of its target type, or of a type that needs no conversion to that.</summary>
    public BoundExpression Cast(BoundExpression operand, Routine cast, SqlType target)
    {
        if (plan.Written is not null)
        {
            return new CastValue(operand, new SqlCast(operand.Type, target, ContextOf(cast),
                static (_, _) => throw new InvalidOperationException("The cast is only printed."), Volatility.Stable),
                TypeModifier.None, isExplicit: true);
        }

        if (cast.Parts[0] is not { Oid: 0, Text: "" })
            return Call(cast, [operand], position: 0);

        // WITH INOUT converts through text, for which casts are built in.
        Use(cast, position: 0);
        BoundExpression text = operand.Type.IsString || target.IsString ? operand : Explicit(operand, SqlTypes.Text);
        return Explicit(text, target);

        static BoundExpression Explicit(BoundExpression value, SqlType type) =>
            CastTable.TryFind(value.Type, type, CastContext.Explicit, out SqlCast? found)
                ? new CastValue(value, found, TypeModifier.None, isExplicit: true) : throw CastErrors.CannotCast(value.Type, type, 0);
    }
}
