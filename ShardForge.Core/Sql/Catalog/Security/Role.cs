namespace ShardForge.Sql.Catalog.Security;

[Flags]
internal enum RoleAttributes
{
    None = 0,

    /// <summary>The role bypasses all privilege checks.</summary>
    Superuser = 1 << 0,

    /// <summary>By default, the role inherits the privileges of roles that are granted to it, without SET ROLE.</summary>
    Inherit = 1 << 1,
    CreateRole = 1 << 2,
    CreateDatabase = 1 << 3,
    Login = 1 << 4,
    Replication = 1 << 5,
    BypassRowSecurity = 1 << 6,
    All = (1 << 7) - 1,
}

/// <summary>A database role, which can own objects, hold privileges and log in. An <paramref name="Oid"/> is never reused.</summary>
internal sealed record Role(uint Oid, string Name)
{
    /// <summary>
    /// The bootstrap superuser, with PostgreSQL's oid for that role. It initially owns everything, and in-process sessions run as it.
    /// </summary>
    public static readonly Role Administrator = new(10, "shardforge") { Attributes = RoleAttributes.All };

    /// <summary>The oid that stands for PUBLIC in a grant.</summary>
    public const uint Public = 0;

    /// <summary>The role whose only, implicit member is the owner of the database.</summary>
    public static readonly Role DatabaseOwner = new(6_171, "pg_database_owner");

    public static readonly Role Reader = new(6_181, "pg_read_all_data");
    public static readonly Role Writer = new(6_182, "pg_write_all_data");

    /// <summary>The predefined roles that every database has.</summary>
    public static IReadOnlyList<Role> BuiltIn { get; } =
    [
        Administrator, DatabaseOwner, Reader, Writer, new(3_373, "pg_monitor"), new(3_374, "pg_read_all_settings"),
        new(3_375, "pg_read_all_stats"), new(3_377, "pg_stat_scan_tables"), new(4_569, "pg_read_server_files"),
        new(4_570, "pg_write_server_files"), new(4_571, "pg_execute_server_program"), new(4_200, "pg_signal_backend"),
        new(4_544, "pg_checkpoint"), new(4_550, "pg_use_reserved_connections"), new(6_304, "pg_create_subscription"),
    ];

    public RoleAttributes Attributes { get; init; } = RoleAttributes.Inherit;

    /// <summary>The maximum number of concurrent connections, or -1 for no limit.</summary>
    public int ConnectionLimit { get; init; } = -1;

    /// <summary>The password as a <see cref="PasswordVerifier"/> text, or null if the role has no password.</summary>
    public string? Password { get; init; }

    /// <summary>When the password expires, in microseconds since 2000-01-01 UTC, or null for never.</summary>
    public long? ValidUntil { get; init; }

    public bool Has(RoleAttributes attribute) => (Attributes & attribute) != RoleAttributes.None;

    public bool IsSuperuser => Has(RoleAttributes.Superuser);
}
