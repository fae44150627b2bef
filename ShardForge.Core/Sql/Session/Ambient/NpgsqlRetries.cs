using System.Reflection;
using ShardForge.Sql.Rows;

namespace ShardForge.Sql.Session.Ambient;

/// <summary>Lets <c>EnableRetryOnFailure</c> of Entity Framework Core repeat a transaction in which a key-value call has failed.</summary>
/// <remarks>
/// Npgsql's execution strategy repeats only Npgsql's own exceptions. So a call inside that strategy fails as a statement would there,
/// with a <c>PostgresException</c>. The library references neither package, and finds their public members by name.
/// </remarks>
internal static class NpgsqlRetries
{
    private static readonly PropertyInfo? s_current = Type
        .GetType("Microsoft.EntityFrameworkCore.Storage.ExecutionStrategy, Microsoft.EntityFrameworkCore")?.GetProperty("Current");

    private static readonly Type? s_strategy =
        Type.GetType("Npgsql.EntityFrameworkCore.PostgreSQL.NpgsqlRetryingExecutionStrategy, Npgsql.EntityFrameworkCore.PostgreSQL");

    private static readonly ConstructorInfo? s_exception =
        Type.GetType("Npgsql.PostgresException, Npgsql")?.GetConstructor([typeof(string), typeof(string), typeof(string), typeof(string)]);

    /// <summary>Whether the caller runs inside that strategy.</summary>
    public static bool AreRunning => s_strategy?.IsInstanceOfType(s_current?.GetValue(null)) == true;

    /// <summary>Returns the exception that the caller's strategy repeats, or the given one outside a strategy.</summary>
    public static Exception Translate(ShardForgeException error) =>
        error.IsTransient && AreRunning && s_exception is not null && ErrorTranslation.Translate(error) is { } sql
            ? (Exception)s_exception.Invoke([error.Message, "ERROR", "ERROR", sql.SqlState]) : error;
}
