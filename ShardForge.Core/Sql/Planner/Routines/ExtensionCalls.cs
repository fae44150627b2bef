using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Contrib;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner.Routines;

/// <summary>Binds the call of a routine that stands for the built-in code of an extension.</summary>
internal static class ExtensionCalls
{
    /// <returns>The call. For a set-returning function its value is the array of all rows, as for any routine.</returns>
    public static FunctionValue Bind(CatalogImage catalog, RoutineInstance instance, BoundExpression[] inputs)
    {
        Routine routine = instance.Routine;
        SqlType[] declared = [.. routine.InputTypes.Select(catalog.Types.Get)];
        SqlFunction template = BuiltInExtensions.Find(routine.Extension!)!.Functions.GetFunctions(routine.Name).First(each =>
            each.Arguments.Count - each.OptionalCount <= declared.Length
            && each.Arguments.Take(declared.Length).SequenceEqual(declared.Select(static type => type.Template ?? type)));
        SqlType[] actual = Array.ConvertAll(inputs, static input => input.Type);
        SqlFunction installed = template.InstallAs(routine.Extension!, routine.Schema, declared, instance.Result);
        SqlFunction function = !routine.ReturnsSet ? installed : new()
        {
            Name = routine.Name,
            Schema = routine.Schema,
            Arguments = declared,
            Result = instance.Result.Base.Array,
            IsStrict = template.IsStrict,
            Volatility = template.Volatility,
            Bind = types => Collect(template.BindRows!(types), instance.Result, isRow: template.Columns.Count > 1),
        };
        return new FunctionValue(CollationBinder.Apply(new(function, actual, function.Result), inputs, position: 0), inputs);
    }

    /// <summary>Binds the body of a function in C. Applications declare that of unaccent again, as immutable, to index it.</summary>
    /// <exception cref="SqlException">0A000: the declaration does not fit the code.</exception>
    public static FunctionValue BindLibraryBody(Routine routine) =>
        Unaccent.Extension.Functions.AllFunctions.FirstOrDefault(each => each.Result.Oid == routine.Result && !routine.ReturnsSet
            && each.Arguments.Select(static type => type.Oid).SequenceEqual(routine.InputTypes)) is { } code
            ? new FunctionValue(new ResolvedFunction(code, code.Arguments, code.Result),
                [.. code.Arguments.Select(static (type, slot) => new SlotValue(type, TypeModifier.None, slot))])
            : throw SqlException.NotSupported($"A function \"{routine.Body}\" with these types");

    private static FunctionBody Collect(SetFunctionBody body, SqlType result, bool isRow)
    {
        SqlType[] types = [.. result.Fields?.Select(static field => field.Type) ?? []];
        string[] names = [.. result.Fields?.Select(static field => field.Name) ?? []];
        return (arguments, context) =>
        {
            List<SqlValue> rows = [];
            foreach (SqlValue[] row in body([.. arguments], context))
            {
                SizeLimits.CheckArray(rows.Count + 1);
                rows.Add(isRow ? SqlValue.From(new SqlRecord(types, [.. row]) { Names = names }) : row[0]);
            }

            return SqlValue.From(SqlArray.Of(result, [.. rows]));
        };
    }
}
