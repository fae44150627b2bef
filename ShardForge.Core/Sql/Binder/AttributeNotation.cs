using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>Binds <c>t.f</c> and <c>(value).f</c> as the call <c>f(t)</c>, where there is no column or field of that name.</summary>
internal static class AttributeNotation
{
    /// <returns>The call, or null if the qualifier names no table or no function accepts its row.</returns>
    public static BoundExpression? TryBind(BindContext plan, ColumnReference name, Scope scope)
    {
        string[] table = [.. name.Parts.SkipLast(1)];
        return table.Length == 0 || scope.FindOwner(table) is null ? null
            : TryBind(plan, new AllColumns(name.Position, table), name.Name, scope);
    }

    /// <summary>Binds the reverse notation, <c>name(t)</c> for <c>t.name</c>, unless a built-in function of that name takes rows.</summary>
    public static BoundExpression? FindField(BindContext plan, FunctionCall call, BoundExpression[] arguments) =>
        arguments is not [var row] || call.Name.Schema is not null || RowBinder.FindField(row, call.Name.Name) is not { } field
            || FunctionCatalog.BuiltIn.GetFunctions(call.Name.Name).Any(static each => each.Arguments is [{ IsPseudo: true }, ..]) ? null
        : plan.Names is null ? field
        : throw SqlException.NotSupported($"Reading the field {call.Name.Name} as a function in a stored definition", call.Position);

    /// <returns>The call, or null if no function accepts the operand.</returns>
    public static BoundExpression? TryBind(BindContext plan, Expression operand, string name, Scope scope)
    {
        ObjectName function = new(operand.Position, null, name);
        if (plan.FindRoutines(function).Count == 0 && FunctionCatalog.BuiltIn.GetFunctions(name).Count == 0)
            return null;
        BoundExpression call;
        try
        {
            call = plan.Expressions.Bind(
                new FunctionCall(operand.Position, function, [new FunctionArgument(operand.Position, null, operand)]), scope);
        }
        catch (SqlException error) when (error.SqlState is SqlState.UndefinedFunction or SqlState.AmbiguousFunction
            or SqlState.WrongObjectType or SqlState.CannotCoerce)
        {
            return null;
        }

        // A stored text could not name the function's schema, and a new column of that name would change its meaning.
        return plan.Names is null ? call
            : throw SqlException.NotSupported($"Calling {name}() in column notation in a stored definition", operand.Position);
    }
}
