/** The server makes limits.js from LIMIT_TABLE of oms/accounts/limits.py, which explains the fields. */
export const LIMIT_TABLE: {
  name: string;
  key: string;
  unit: "money" | "count" | "per_second" | "bps";
  isOfFirms: boolean;
  label: string;
  leadsForm: boolean;
  operatorsField: { label: string; hint: string } | null;
}[];
