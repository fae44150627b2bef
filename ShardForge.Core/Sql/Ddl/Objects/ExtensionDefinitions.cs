using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Contrib;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>Runs CREATE and ALTER EXTENSION. See <see cref="BuiltInExtension"/>.</summary>
internal sealed class ExtensionDefinitions(DdlContext context)
{
    public async ValueTask CreateAsync(CreateExtension create)
    {
        if (create.Name == InstalledExtensions.PlPgSql.Name || context.Catalog.Extensions.Find(create.Name) is not null)
        {
            context.Skip(new SqlException(SqlState.DuplicateObject, $"extension \"{create.Name}\" already exists"), create.IfNotExists);
            return;
        }

        BuiltInExtension code = BuiltInExtensions.Find(create.Name)
            ?? throw new SqlException(SqlState.FeatureNotSupported, $"extension \"{create.Name}\" is not available");
        RequireVersion(code, create.Version);

        // The view hides the statements of other roles. PostgreSQL needs a superuser, which an application that hosts its node is not.
        if (code == ExtensionFunctions.Statements
            && !context.Catalog.Security.Owns(context.Evaluation.Server!.User, context.Catalog.Database.Oid))
            throw AccessErrors.Denied($"permission denied to create extension \"{create.Name}\"");
        Authorization.CheckDatabase(context.Evaluation, Privileges.Create);
        string schema = context.SchemaOf(new ObjectName(create.Position, create.Schema, create.Name));
        Dictionary<SqlType, uint> types = [];
        if (code.Required is { } required && context.Catalog.Extensions.Find(required.Name) is not null)
        {
            foreach (SqlType template in required.Types)
                types[template] = context.Catalog.Extensions.TypeOf(template).Oid;
        }
        else if (code.Required is { } missing)
        {
            if (!create.IsCascade)
                throw new SqlException(SqlState.UndefinedObject, $"required extension \"{missing.Name}\" is not installed");
            context.Notice($"installing required extension \"{missing.Name}\"");
            await InstallAsync(missing, schema, types).ConfigureAwait(false);
        }

        await InstallAsync(code, schema, types).ConfigureAwait(false);
    }

    /// <summary>Stores an extension and its members. <paramref name="types"/> has the oids for templates, and gains its own.</summary>
    private async ValueTask InstallAsync(BuiltInExtension code, string schema, Dictionary<SqlType, uint> types)
    {
        Extension extension = new(context.Change.TakeId(), schema, code.Name);
        context.Change.Put(extension);
        StoredEntry comment = ObjectTables.RowOf(new CommentKey("pg_extension", extension.Oid), code.Comment);
        context.Store.Put(comment.Key, comment.Value);
        if (code == Unaccent.Extension)
            Put(Unaccent.CreateDictionary(context.Change.TakeId(), extension.Schema));
        foreach (SqlType template in code.Types)
        {
            UserType type = new(context.Change.TakeId(), extension.Schema, template.Name, UserTypeKind.Base);
            (types[template], types[template.Array]) = (type.Oid, type.Oid | UserTypes.ArrayBit);
            Put(type);
        }

        PutFunctions(extension, types, static _ => true);
    }

    private static bool IsPasswordFunction(SqlFunction function) =>
        function.Name == "gen_salt" || function.Name.Contains("crypt", StringComparison.Ordinal);

    private void PutFunctions(Extension extension, Dictionary<SqlType, uint> types, Func<SqlFunction, bool> isWanted)
    {
        // A parameter that may be left out and has no default stands for two overloads.
        foreach (SqlFunction function in extension.Code.Functions.AllFunctions
            .Where(each => each.Kind != FunctionKind.Aggregate && isWanted(each)))
        {
            int fewest = function.Arguments.Count - (function.Defaults.Any(static each => each is not null) ? 0 : function.OptionalCount);
            for (int count = fewest; count <= function.Arguments.Count; count++)
                Put(ToRoutine(extension, function, count, type => types.GetValueOrDefault(type, type.Oid)));
        }
    }

    private static void RequireVersion(BuiltInExtension code, string? version)
    {
        if (version is not null && version != code.Version)
            throw SqlException.NotSupported($"Version \"{version}\" of extension \"{code.Name}\"");
    }

    private Routine ToRoutine(Extension extension, SqlFunction function, int count, Func<SqlType, uint> oidOf) =>
        new(context.Change.TakeId(), extension.Schema, function.Name)
        {
            Parameters =
            [
                .. function.Arguments.Take(count)
                    .Select((type, i) => new RoutineParameter(function.ArgumentNames[i] ?? "", ParameterMode.In,
                    oidOf(type), function.Defaults[i] is { } text ? ExpressionText.Write(new StringLiteral(0, text)) : null)),
                .. function.Columns.Select(column => new RoutineParameter(column.Name, ParameterMode.Out, oidOf(column.Type), null)),
            ],
            Result = oidOf(function.Columns switch { [] => function.Result, [var only] => only.Type, _ => SqlTypes.Record }),
            ReturnsSet = function.Kind == FunctionKind.Set,
            Body = function.Name,
            Volatility = function.Volatility,
            IsStrict = function.IsStrict,
            Parallel = 's',
            Cost = 1,
            Extension = extension.Name,
        };

    private void Put(SchemaObject member)
    {
        new ObjectRunner(context).RequireFree(member);
        context.Change.Put(member);
    }

    public async ValueTask AlterAsync(NamedObject target, AlterAction action)
    {
        switch (target.Definition as Extension, action)
        {
            case ({ } extension, UpdateExtension update) when extension.Code == ExtensionFunctions.Crypto
                && !context.Catalog.Defined.Routines.Values.Any(each => each.Extension == extension.Name && each.Name == "crypt"):
                RequireVersion(extension.Code, update.Version);
                PutFunctions(extension, [], IsPasswordFunction);
                context.Change.Finish();
                break;
            case (var extension, UpdateExtension update):
                if (extension is not null)
                    RequireVersion(extension.Code, update.Version);
                context.Notice($"version \"{extension?.Code.Version ?? "1.0"}\" of extension \"{target.Name}\" is already installed");
                break;
            case ({ } extension, SetSchema set):
                if (set.Schema != extension.Schema)
                    await MoveAsync(extension, context.SchemaOf(new ObjectName(0, set.Schema, extension.Name))).ConfigureAwait(false);
                break;
            default:
                throw SqlException.NotSupported("This form of ALTER EXTENSION", action.Position);
        }
    }

    private async ValueTask MoveAsync(Extension extension, string schema)
    {
        SchemaObject[] members =
            [.. context.Catalog.Defined.All.Where(each => NamedObject.Of(each).Extension == extension.Name), extension];
        foreach (SchemaObject member in members)
            await context.ObjectLocks.TakeExclusiveAsync(NamedObject.Of(member)).ConfigureAwait(false);
        foreach (SchemaObject member in members)
            Put(member with { Schema = schema });
        context.Change.Finish();
    }
}
