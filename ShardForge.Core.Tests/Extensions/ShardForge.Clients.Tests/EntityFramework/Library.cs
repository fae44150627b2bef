using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Migrations;
using Npgsql.EntityFrameworkCore.PostgreSQL.Metadata;

namespace ShardForge.Tests.Clients.EntityFramework;

/// <summary>A context that consists of its migrations.</summary>
internal sealed class Library(Server server) : DbContext
{
    protected override void OnConfiguring(DbContextOptionsBuilder optionsBuilder) => optionsBuilder.UseNpgsql(server.ConnectionString);
}

[DbContext(typeof(Library))]
[Migration("20260101000000_First")]
internal sealed class First : Migration
{
    public const string Strategy = "Npgsql:ValueGenerationStrategy";

    protected override void Up(MigrationBuilder migrationBuilder)
    {
        migrationBuilder.CreateTable(
            "Authors",
            static table => new
            {
                Id = table.Column<int>().Annotation(Strategy, NpgsqlValueGenerationStrategy.IdentityByDefaultColumn),
                Name = table.Column<string>(maxLength: 20, nullable: true),
            },
            constraints: static table => table.PrimaryKey("PK_Authors", row => row.Id));
        migrationBuilder.CreateTable(
            "Books",
            static table => new { Id = table.Column<int>(), AuthorId = table.Column<int>(), Pages = table.Column<int>() },
            constraints: static table => table.PrimaryKey("PK_Books", row => row.Id));
        migrationBuilder.InsertData("Authors", ["Id", "Name"], ["integer", "text"], new object?[,] { { 1, "Ann" }, { 2, null } });
        migrationBuilder.InsertData("Books", ["Id", "AuthorId", "Pages"], ["integer", "integer", "integer"], [7, 1, 300]);
        migrationBuilder.Sql("""select setval(pg_get_serial_sequence('"Authors"', 'Id'), 3, false);""");
    }

    protected override void Down(MigrationBuilder migrationBuilder)
    {
        migrationBuilder.DropTable("Books");
        migrationBuilder.DropTable("Authors");
    }
}

[DbContext(typeof(Library))]
[Migration("20260201000000_Second")]
internal sealed class Second : Migration
{
    protected override void Up(MigrationBuilder migrationBuilder)
    {
        migrationBuilder.AlterDatabase().Annotation("Npgsql:Enum:cover", "soft,hard");
        migrationBuilder.CreateSequence<int>("Numbers", startValue: 100, incrementBy: 10);
        migrationBuilder.AlterColumn<string>("Name", "Authors", "text", defaultValue: "", oldClrType: typeof(string),
            oldType: "varchar(20)", oldNullable: true);
        migrationBuilder.AlterColumn<long>("Pages", "Books", "bigint", oldType: "integer", comment: "Printed ones");
        migrationBuilder.AlterColumn<int>("Id", "Books", "integer", oldType: "integer")
            .Annotation(First.Strategy, NpgsqlValueGenerationStrategy.IdentityAlwaysColumn);
        migrationBuilder.AddColumn<string>("Cover", "Books", "cover", defaultValueSql: "'soft'");
        migrationBuilder.AddColumn<int>("Number", "Books", defaultValueSql: """nextval('"Numbers"')""");
        migrationBuilder.CreateIndex("IX_Author", "Books", "AuthorId").Annotation("Npgsql:IndexInclude", new[] { "Pages" });
        migrationBuilder.AddForeignKey("FK_Author", "Books", "AuthorId", "Authors", onDelete: ReferentialAction.Cascade);
        migrationBuilder.AddUniqueConstraint("AK_Name", "Authors", "Name");
        migrationBuilder.DropPrimaryKey("PK_Books", "Books");
        migrationBuilder.EnsureSchema("shelf");
        migrationBuilder.RenameTable("Books", newName: "Titles", newSchema: "shelf");
        migrationBuilder.RenameIndex("IX_Author", "IX_Writer", "Titles", "shelf");
        migrationBuilder.RenameColumn("Pages", "Titles", "Length", "shelf");
        migrationBuilder.AddPrimaryKey("PK_Titles", "Titles", ["AuthorId", "Id"], "shelf");
    }

    protected override void Down(MigrationBuilder migrationBuilder)
    {
        migrationBuilder.DropPrimaryKey("PK_Titles", "Titles", "shelf");
        migrationBuilder.RenameTable("Titles", "shelf", "Books", "public");
        migrationBuilder.DropSchema("shelf");
        migrationBuilder.RenameColumn("Length", "Books", "Pages");
        migrationBuilder.AddPrimaryKey("PK_Books", "Books", "Id");
        migrationBuilder.DropUniqueConstraint("AK_Name", "Authors");
        migrationBuilder.DropForeignKey("FK_Author", "Books");
        migrationBuilder.DropIndex("IX_Writer", "Books");
        migrationBuilder.DropColumn("Number", "Books");
        migrationBuilder.DropColumn("Cover", "Books");
        migrationBuilder.AlterColumn<int>("Id", "Books", "integer", oldType: "integer")
            .OldAnnotation(First.Strategy, NpgsqlValueGenerationStrategy.IdentityAlwaysColumn);
        migrationBuilder.AlterColumn<int>("Pages", "Books", "integer", oldType: "bigint", oldComment: "Printed ones");
        migrationBuilder.AlterColumn<string>("Name", "Authors", "varchar(20)", nullable: true, oldType: "text", oldDefaultValue: "");
        migrationBuilder.DropSequence("Numbers");
        migrationBuilder.AlterDatabase().OldAnnotation("Npgsql:Enum:cover", "soft,hard");
    }
}
