using ShardForge.Metadata;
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
        if (code == ExtensionFunctions.Statements && !context.Evaluation.Server!.User.IsSuperuser)
            throw AccessErrors.Denied($"permission denied to create extension \"{create.Name}\"");
        if (code != ExtensionFunctions.Uuid && code != ExtensionFunctions.Crypto)
        {
            await context.Store.Client.Context.Features
                .RequireAsync(FeatureLevels.Locks, context.Cancellation, $"Extension {code.Name}").ConfigureAwait(false);
        }

        Authorization.CheckDatabase(context.Evaluation, Privileges.Create);
        Extension extension =
            new(context.Change.TakeId(), context.SchemaOf(new ObjectName(create.Position, create.Schema, create.Name)), create.Name);
        context.Change.Put(extension);
        StoredEntry comment = ObjectTables.RowOf(new CommentKey("pg_extension", extension.Oid), code.Comment);
        context.Store.Put(comment.Key, comment.Value);
        if (code == Unaccent.Extension)
            Put(Unaccent.CreateDictionary(context.Change.TakeId(), extension.Schema));
        Dictionary<SqlType, uint> types = [];
        foreach (SqlType template in code.Types)
        {
            UserType type = new(context.Change.TakeId(), extension.Schema, template.Name, UserTypeKind.Base);
            (types[template], types[template.Array]) = (type.Oid, type.Oid | UserTypes.ArrayBit);
            Put(type);
        }

        // A parameter that may be left out and has no default stands for two overloads.
        foreach (SqlFunction function in code.Functions.AllFunctions.Where(static each => each.Kind != FunctionKind.Aggregate))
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
        new StoredTexts(context).ApplyRenames([.. members.Select(each => new NewName(each.Oid, schema, each.Name))]);
        foreach (SchemaObject member in members)
            Put(member with { Schema = schema });
        await StoredTexts.FinishAndVerifyAsync(context).ConfigureAwait(false);
    }
}
